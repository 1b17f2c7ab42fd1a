package incident

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

const (
	// queueDelay is how long a problem such as a doctor's finding must last before it is announced. It outlasts a
	// deploy, and a dependency's restart.
	queueDelay = 2 * time.Minute

	// brokerDelay is how long a broker must be lost before that is announced. It outlasts the restart of a node.
	brokerDelay = time.Minute

	// endDelay is how long a problem must stay away before its incident ends. A problem seems gone for a moment while a
	// paused consumer tries a message, or while a replayed message that has failed again is on its way to the store.
	endDelay = 30 * time.Second

	// holdEndDelay replaces endDelay for held messages. A message is not counted as held while it is being retried, and
	// such an attempt may run into the default timeout.
	holdEndDelay = 2 * time.Minute

	// retention is how long the list keeps an end that a receiver refuses, or the incident of a queue that no server
	// can see.
	retention = 7 * 24 * time.Hour

	// An incident is announced again at growthFactor times the announced count, and at least minGrown messages.
	growthFactor = 10
	minGrown     = 100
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

// Entry is an incident in the [List], with what serve must remember to announce it once. It is stored as JSON.
type Entry struct {
	Incident

	// Key names the subject, such as "consumer/BROKER/QUEUE". A subject has one open entry at a time.
	Key string

	// Event names what is to be announced, such as "stuck/BROKER/QUEUE". If it changes, the incident is announced
	// again.
	Event string

	// FirstKey is the original Key if that has changed, as when a team was renamed. It keeps [Entry.ID] the same.
	FirstKey string `json:",omitempty"`

	Pending    bool      `json:",omitempty"` // it has not lasted long enough to be announced
	SeenAt     time.Time `json:",omitzero"`  // the hour in which a poll of the broker last found the problem
	DueAt      time.Time `json:",omitzero"`  // when the current Event of a queue's incident became due
	ClearSince time.Time `json:",omitzero"`  // since when the problem has been gone; zero while it lasts
	EndedAt    time.Time `json:",omitzero"`

	// PartOf is the id of the incident that is announced instead of this one. See [List.Combine].
	PartOf string `json:",omitempty"`

	JoinedCount int64     `json:",omitempty"` // Count, when that other incident last covered this one
	Began       time.Time `json:",omitzero"`  // when a queue's problem began, which may be before Since
	Deferred    bool      `json:",omitempty"` // its alarm waits, because an alarm of its queue may soon cover it
	SteadyFor   int64     `json:",omitempty"` // its age in minutes, on a busy queue; see [Entry.hasGrownFrom]

	// NamedQueues are the Sources that a group of failed messages had when it was announced.
	NamedQueues []Source `json:",omitempty"`

	// LeadsQueue is true for a group whose alarm also covers other groups that begin with it in the same watched queue.
	LeadsQueue bool `json:",omitempty"`

	// These describe the dead letters that came during a queue's incident. DeadLettersIn names a dead-letter queue that
	// has grown, and that the queue shares with others. The next three are about the queue's own dead letters, and come
	// from [DeadLetterNews].
	DeadLettersIn    string   `json:",omitempty"`
	DeadLetterQueues []string `json:",omitempty"`
	DeadLetterEnding string   `json:",omitempty"`
	DeadLetterRate   int64    `json:",omitempty"`

	DeadLettersMayBeLive bool `json:",omitempty"` // only the name of DeadLettersIn suggests failures

	// Wave follows the queue's new dead letters, and Hold its held messages, so that an open alarm hides no second bug.
	// NamedErrors has a hash of each error that was announced. See failures.go.
	Wave, Hold  FollowedFailures `json:",omitzero"`
	NamedErrors []string         `json:",omitempty"`

	// FailingCheck is set while most attempts fail, and only dead letters were announced. See failing.go.
	FailingCheck failingCheck `json:",omitempty"`

	MayHaveLost bool `json:",omitempty"` // the broker may have dropped messages during the incident
	HasLost     bool `json:",omitempty"` // it was seen to delete unread messages

	// These are copied from the queue's [Verdict].
	MayBeNormal bool   `json:",omitempty"`
	Learnt      string `json:",omitempty"`

	Told map[string]Told `json:",omitempty"` // by receiver
}

// Told is what a receiver (the log or a webhook) has last been sent about an incident. It is stored as JSON.
type Told struct {
	Event string `json:",omitempty"` // empty until the receiver has got an alarm
	Count int64  `json:",omitempty"` // of messages; for a wave of dead letters, their rate
	Over  bool   `json:",omitempty"` // the receiver has got the end

	WaveNews, HoldNews int `json:",omitempty"` // the [FollowedFailures.News] that it has got
}

// ID identifies the incident. Unlike Key, it differs from that of an earlier incident of the same subject.
func (e *Entry) ID() string { return fmt.Sprint(cmp.Or(e.FirstKey, e.Key), "/", e.Since.UnixMicro()) }

// AlarmLink is the link for the entry's notifications. If the alarm may cover several groups of one queue, it leads to
// that queue's page.
func (e *Entry) AlarmLink() string {
	if e.LeadsQueue && len(e.Sources) == 1 {
		return e.Sources[0].Link()
	}
	return e.Link
}

// Ending is [Incident.Ending] with what the entry has recorded meanwhile. A backlog also vanishes when its messages are
// deleted or dead-lettered, and then the text must not say that the queue has caught up.
func (e *Entry) Ending() string {
	in := e.Incident

	// A queue's state can change without a new alarm. If dead letters or held messages are involved, word the end for
	// the kind that people were told.
	if in.IsWave() || in.Kind == Held || e.alarmKind() == Held {
		in.Kind = e.alarmKind()
	}
	if e.DeadLetterEnding != "" {
		in.Group = "" // omits the sentence about a replay, since DeadLetterEnding says how many messages wait
	}
	if in.Dismissal != "" || in.Unchecked {
		return in.Ending()
	}
	if in.IsWave() {
		return e.DeadLetterEnding
	}
	text := in.Ending()
	if losses := e.losses(); len(losses) > 0 {
		text = strings.Replace(text, caughtUp, "Messages no longer wait too long", 1)
		text = strings.TrimSuffix(text, mayNeedReplay) + ". " + strings.Join(losses, ". ")
	}
	if e.Learnt != "" {
		text += ". " + e.Learnt
	}
	return text
}

// losses returns sentences about the messages that have left the queue unprocessed during its incident.
func (e *Entry) losses() (all []string) {
	switch {
	case e.HasLost:
		all = append(all, "The broker has deleted unread messages meanwhile")
	case e.MayHaveLost:
		all = append(all, "The broker may have dropped messages meanwhile")
	}
	switch {
	case e.DeadLetterEnding != "":
		all = append(all, e.DeadLetterEnding)
	case e.DeadLettersMayBeLive:
		all = append(all, "Meanwhile "+e.DeadLettersIn+", whose name suggests failures, got new messages")
	case e.DeadLettersIn != "":
		all = append(all, "Meanwhile "+e.DeadLettersIn+" got new dead letters")
	}
	return all
}

// Raise notes that the subject key has a problem now, and opens or updates its entry. A new value of event announces
// the incident again.
func (l *List) Raise(key, event string, in Incident, now time.Time) {
	if l.Open == nil {
		l.Open = map[string]*Entry{}
	}
	e := l.Open[key]
	if e == nil {
		e = &Entry{Incident: Incident{Since: now}, Key: key, Pending: in.OfQueue()}
		l.Open[key] = e
	}
	in.Since = e.Since
	e.Incident = in
	e.Event = event
	e.ClearSince = time.Time{}
	e.Pending = e.Pending && !e.isOldEnough(now)
	if in.OfQueue() {
		e.SeenAt = now.Truncate(time.Hour) // an exact time would change the stored list at each poll
	}
}

// isOldEnough reports whether a pending entry is due by its age alone. Most states of a queue never are: they wait for
// [Verdict.Due].
func (e *Entry) isOldEnough(now time.Time) bool {
	switch e.Kind {
	case Stuck, Stalled, Failing, FallingBehind, Paused, Held:
		return false
	case Braked:
		return true
	case BrokerLost:
		return now.Sub(e.Since) >= brokerDelay
	}
	return !e.IsWave() && now.Sub(e.Since) >= queueDelay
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

// Prune forgets the ended entries that no receiver waits for, and the entries that have outlived retention.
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

// Change is one notification that a receiver is to get.
type Change struct {
	ID, Kind string
	Told     Told // to be recorded with [Entry.Tell] once the notification has arrived

	// OfFailures is true for a further notification about the dead letters or held messages of an incident that was
	// announced before.
	OfFailures bool
}

// Due returns the notifications that a receiver has not got yet, in order. It gets none until [Entry.Tell] has
// subscribed it.
func (e *Entry) Due(receiver string) (due []Change) {
	told, subscribed := e.Told[receiver]
	if !subscribed || told.Over || e.Pending {
		return nil
	}
	if !e.isSilenced() {
		due = e.dueAlarms(told)
	}
	getsAlarm := told.Event != "" || len(due) > 0
	if getsAlarm && !e.EndedAt.IsZero() && !e.IsReport() {
		due = append(due, Change{ID: e.endKind() + "/" + e.ID(), Kind: e.endKind(), Told: Told{Event: e.Event, Over: true}})
	}
	return due
}

// isSilenced reports whether the entry sends no alarm now. The end of an earlier alarm is still sent.
func (e *Entry) isSilenced() bool {
	waitsForQueueAlarm := e.Deferred && e.EndedAt.IsZero()
	isCoveredByAnother := e.PartOf != ""
	return e.Muted || e.Snoozed || isCoveredByAnother || waitsForQueueAlarm
}

// dueAlarms returns the first of these that the receiver lacks: the current event, news of dead letters and held
// messages, or that the incident has grown.
func (e *Entry) dueAlarms(told Told) []Change {
	current := told
	current.Event = e.Event
	current.Count = e.Count
	if e.IsWave() {
		current.Count = e.DeadLetterRate
	}
	failures := e.dueFailures(told)
	switch {
	case told.Event != e.Event:
		return []Change{{ID: e.eventID(), Kind: e.Kind, Told: current}}
	case len(failures) > 0:
		return failures
	case e.hasGrownFrom(told.Count):
		return []Change{{ID: fmt.Sprint(Growing, "/", e.ID(), "/", told.Count), Kind: Growing, Told: current}}
	}
	return nil
}

// hasGrownFrom reports whether the failed messages have grown enough since toldCount to be announced again. It is false
// for a backlog, which is expected to grow while nobody consumes it.
func (e *Entry) hasGrownFrom(toldCount int64) bool {
	if !e.ClearSince.IsZero() {
		return false
	}
	if e.IsWave() {
		return e.alarmKind() == Untaken && e.DeadLetterRate >= growthFactor*toldCount
	}
	countsFailures := e.OfGroup() || e.Kind == Untaken

	// On a busy queue, failures pile up at a steady rate without anything getting worse.
	atSteadyRate := toldCount * max(e.SteadyFor, 1)
	return countsFailures && e.Count >= max(minGrown, growthFactor*atSteadyRate)
}

// eventID is the id of the notification for Event. If the same Event can occur again in a later incident, it adds the
// time.
func (e *Entry) eventID() string {
	if e.Kind == New || e.Kind == Back || e.Plan != 0 {
		return e.Event
	}
	return fmt.Sprint(e.Event, "/", e.Since.UnixMicro())
}

// Tell records what a receiver has been sent. With the zero Told, it subscribes the receiver to the incident.
func (e *Entry) Tell(receiver string, told Told) {
	if e.Told == nil {
		e.Told = map[string]Told{}
	}
	e.Told[receiver] = told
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
		isQueueState := e.OfConsumer() && e.Key == e.Sources[0].consumerKey() // not the separate entry of legacy_hold.go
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

func (e *Entry) rank() int { return slices.Index(mostUrgentFirst, e.Kind) }
