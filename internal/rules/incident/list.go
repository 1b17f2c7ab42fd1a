package incident

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

const (
	// announceDelay is how long a problem such as a doctor's finding must last before it is announced. It outlasts a
	// deploy, and a dependency's restart.
	announceDelay = 2 * time.Minute

	// brokerDelay is how long a broker must be lost before that is announced. It outlasts the restart of a node.
	brokerDelay = time.Minute

	// endDelay is how long a problem must stay away before its incident ends. A problem seems gone for a moment while a
	// paused consumer tries a message, or while a replayed message that has failed again is on its way to the store.
	endDelay = 30 * time.Second

	// holdEndDelay replaces endDelay for held messages. A message is not counted as held during such a try, which may
	// last for the sidecar's default timeout of a minute.
	holdEndDelay = 2 * time.Minute

	// retention is how long the list keeps an ended incident whose last notification a webhook refuses. It keeps the
	// incident of a queue that no server can see for as long.
	retention = 7 * 24 * time.Hour

	// An incident is announced again at growthFactor times the announced count, and at least minGrownCount messages.
	growthFactor  = 10
	minGrownCount = 100
)

// List has the open incidents, and those whose end is still to be announced. An entry begins with [List.Raise], and
// usually ends with [List.Clear].
//
// All servers of a failure store share one list. It is stored as JSON, so its fields and those of its entries cannot be
// renamed.
type List struct {
	Open  map[string]*Entry `json:",omitempty"` // by [Entry.Key]
	Ended []*Entry          `json:",omitempty"`

	// FirstLookAt is when a broker first answered a poll. It is zero in a store that an earlier release has filled.
	// Reported is true once the messages that were there before have been reported. See first_start.go.
	FirstLookAt time.Time `json:",omitzero"`
	Reported    bool      `json:",omitempty"`
}

// Raise notes that the subject key has a problem now, and opens or updates its entry. A new value of event announces
// the incident again.
func (l *List) Raise(key, event string, in Incident, now time.Time) {
	if l.Open == nil {
		l.Open = map[string]*Entry{}
	}
	e := l.Open[key]
	if e == nil {
		// What a poll of a broker finds may pass by itself, so it is pending at first.
		e = &Entry{Incident: Incident{Since: now}, Key: key, Pending: in.OfQueue()}
		l.Open[key] = e
	}
	in.Since = e.Since // an update keeps the incident's start
	e.Incident = in
	e.Event = event
	e.ClearSince = time.Time{}
	e.Pending = e.Pending && !e.isOldEnough(now)
	if in.OfQueue() {
		e.SeenAt = now.Truncate(time.Hour) // an exact time would change the stored list at each poll
	}
}

// isOldEnough reports whether a pending entry has lasted long enough to be announced. For most states of a queue it is
// false, because [Verdict.Due] decides about those.
func (e *Entry) isOldEnough(now time.Time) bool {
	switch e.Kind {
	case Stuck, Stalled, Failing, FallingBehind, Paused, Held:
		return false
	case Braked:
		return true
	case BrokerLost:
		return now.Sub(e.Since) >= brokerDelay
	}
	return !e.IsWave() && now.Sub(e.Since) >= announceDelay
}

// Clear notes that the subject key was seen to be well, and reports whether that ends its incident. That takes a second
// call, once the subject has stayed well for a while. An entry that was never due is dropped at once.
func (l *List) Clear(key string, now time.Time) (ended bool) {
	e := l.Open[key]
	if e == nil {
		return false
	}
	switch {
	case e.Pending:
		delete(l.Open, key)
	case e.ClearSince.IsZero():
		e.ClearSince = now
	case now.Sub(e.ClearSince) >= e.endDelay():
		l.end(e, now)
		return true
	}
	return false
}

func (l *List) end(e *Entry, now time.Time) {
	delete(l.Open, e.Key)
	e.EndedAt = now
	l.Ended = append(l.Ended, e)
}

func (e *Entry) endDelay() time.Duration {
	if e.Kind == Held {
		return holdEndDelay
	}
	return endDelay
}

// Prune forgets the ended entries about which nothing is left to send, and the entries that have outlived retention.
func (l *List) Prune(now time.Time) {
	maps.DeleteFunc(l.Open, func(_ string, e *Entry) bool { return e.OfQueue() && now.Sub(e.SeenAt) > retention })
	l.Ended = slices.DeleteFunc(l.Ended, func(e *Entry) bool { return !e.isDueToAnybody() || now.Sub(e.EndedAt) > retention })
}

func (e *Entry) isDueToAnybody() bool {
	for receiver := range e.Told {
		if len(e.Due(receiver)) > 0 {
			return true
		}
	}
	return false
}

// Entries returns the open entries, the most urgent kind first, and then the ended ones. But an ended entry comes first
// if its subject has a new incident, so that the old end is announced before the new alarm.
func (l *List) Entries() []*Entry {
	open := slices.SortedFunc(maps.Values(l.Open), func(a, b *Entry) int {
		return cmp.Or(a.rank()-b.rank(), cmp.Compare(b.Count, a.Count), cmp.Compare(a.Key, b.Key))
	})
	var before, after []*Entry
	for _, e := range l.Ended {
		if l.Open[e.Key] != nil {
			before = append(before, e)
		} else {
			after = append(after, e)
		}
	}
	return slices.Concat(before, open, after)
}

// Alarms returns the kind of alarm of each queue that has one. It leaves out those that are muted or snoozed.
func (l *List) Alarms() map[Source]string {
	alarms := map[Source]string{}
	for _, e := range l.Open {
		isQueueState := e.OfConsumer() && e.Key == e.Sources[0].stateKey() // not the separate entry of legacy_hold.go
		isAlarming := !e.Pending && !e.Muted && !e.Snoozed
		if isQueueState && isAlarming {
			alarms[e.Sources[0]] = e.alarmKind()
		}
	}
	return alarms
}

var mostUrgentFirst = []string{
	BrokerLost, Braked, Failing, Stuck, Stalled, Paused, WebhookFailing, TeamFull, PlanStopped, Held, FallingBehind, Back, New, Growing, Approval, Untaken, Finding,
}

// rank is lower for a more urgent kind. A kind that mostUrgentFirst lacks, such as CannotWrite, has -1 and comes first.
func (e *Entry) rank() int { return slices.Index(mostUrgentFirst, e.Kind) }
