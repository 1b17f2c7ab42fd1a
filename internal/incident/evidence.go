package incident

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// One bug can open several entries for the same queue: the queue's state, groups of stored messages with the same
// error, a dead-letter queue that the store does not take, and the doctor's findings. People should get one alarm. So
// one entry, the leader, is announced and covers the others, which name it in PartOf. Usually the queue's state leads.
// But a group that is announced first can lead too. Start with [List.Combine].

const (
	// sameIncident is how long after a queue's incident began its other problems count as the same incident.
	sameIncident = 30 * time.Minute

	// A new group on a busy queue waits for groupDelay, which is long enough to see whether the whole queue fails. If
	// it does, the group waits for the queue's alarm, up to maxGroupDelay.
	groupDelay    = time.Minute
	maxGroupDelay = 4 * time.Minute

	maxEvidence      = 3  // sentences in [Incident.Evidence]
	maxSteadyMinutes = 60 // bounds [Entry.SteadyFor]
)

// Combine decides which incidents are announced as part of another. busy has a key for each watched queue, and says
// whether its consumers have had messages lately.
func (l *List) Combine(busy map[Source]bool, now time.Time) {
	leaders := map[Source][]*Entry{}
	var others []*Entry
	for _, e := range l.Entries() {
		switch {
		case !e.EndedAt.IsZero(), len(e.Sources) != 1, e.Sources[0].Queue == "":
		case e.IsWave():
			leaders[e.Sources[0]] = append(leaders[e.Sources[0]], e)
		case e.OfGroup(), e.Kind == Untaken, e.Kind == Finding:
			others = append(others, e)
		case e.OfConsumer():
			e.PartOf = ""
			leaders[e.Sources[0]] = append(leaders[e.Sources[0]], e)
		}
		if len(e.Sources) > 1 { // it has spread, which no alarm has said
			e.PartOf = ""
			e.Deferred = false
		}
	}
	l.coverQueueStates()
	slices.SortStableFunc(others, func(a, b *Entry) int { return a.Since.Compare(b.Since) })
	for _, e := range others {
		at := e.Sources[0]
		e.join(leaders[at], now)
		e.delayAlarms(leaders[at], busy[at], now)
		_, isWatched := busy[at]
		e.LeadsQueue = e.OfGroup() && e.PartOf == "" && !e.Deferred && (isWatched || e.LeadsQueue)
		if e.LeadsQueue {
			leaders[at] = append(leaders[at], e)
		}
	}
	for _, e := range l.Open {
		if e.OfGroup() {
			l.coverWaves(e)
		}
	}
}

// coverQueueStates lets an alarm about failed messages cover the states of the queues that it has named. A queue to
// which the failure spreads after that alarm was not named, and so gets its own.
func (l *List) coverQueueStates() {
	for _, e := range l.Entries() {
		if !e.EndedAt.IsZero() || !e.OfGroup() && (e.Kind != Untaken || e.IsWave()) {
			continue
		}
		if !e.wasAnnounced() || e.NamedQueues == nil {
			e.NamedQueues = slices.Clone(e.Sources)
		}
		for _, at := range e.NamedQueues {
			e.coverQueueState(l.Open[at.consumerKey()])
		}
	}
}

// coverWaves lets a group cover the waves (runs of new dead letters) of its queues that are not announced yet, because
// the group's alarm says more. A group that is already announced does not cover a wave that began much later.
func (l *List) coverWaves(group *Entry) {
	isDue := group.PartOf == "" && !group.wasAnnounced() && !group.Muted
	for _, at := range group.NamedQueues {
		wave := l.Open[at.consumerKey()]
		if wave != nil && wave.IsWave() && !wave.wasAnnounced() && (isDue || group.Since.After(wave.Began.Add(-queueDelay))) {
			wave.PartOf = group.ID()
		}
	}
}

// coverQueueState lets the alarm that e has sent cover a queue's state, which may be nil. On a queue with little
// traffic, the first failure is announced long before serve sees that everything fails, and that is no second bug.
func (e *Entry) coverQueueState(state *Entry) {
	if state == nil || !state.isAboutFailures() || state.wasAnnounced() || !e.wasAnnounced() || e.Muted {
		return
	}
	if e.Since.After(state.Began.Add(-queueDelay)) && !state.Began.IsZero() && max(state.Count, e.Count) < minGrown {
		state.PartOf = e.ID()
	}
}

// isAboutFailures reports whether most attempts of the queue fail, or it holds messages after their last attempt.
func (e *Entry) isAboutFailures() bool {
	return e.Kind == Failing || e.Kind == Held && !e.Hold.AreRetries
}

// join makes e part of the first leader that covers it, and adds what e knows to that leader's alarm.
func (e *Entry) join(leaders []*Entry, now time.Time) {
	i := slices.IndexFunc(leaders, func(leader *Entry) bool { return leader.ID() == e.PartOf && !leader.Muted || leader.covers(e, now) })
	if i < 0 {
		e.outlastLeader()
		return
	}
	leader := leaders[i]
	if leader.OfGroup() && e.PartOf != "" && e.Count >= max(minGrown, growthFactor*leader.Count) {
		e.PartOf = ""
		return
	}
	e.PartOf = leader.ID()
	e.JoinedCount = e.Count
	switch {
	case e.Kind == Finding:
		leader.addEvidence(e.Text)
	case e.Kind == Untaken:
		leader.addEvidence("The store does not take " + e.Place)
	case !leader.OfGroup():
		leader.Group = cmp.Or(leader.Group, e.Group)
	}
}

// covers reports whether the alarm of the leader e makes an alarm for other needless.
func (e *Entry) covers(other *Entry, now time.Time) bool {
	switch {
	case e.Pending, e.PartOf != "", e.Muted, other.Muted, e.Kind == Paused:
		return false
	case e.Kind == Failing, e.Kind == Braked:
		return true
	case e.IsWave():
		return other.Kind == Untaken && !other.wasAnnounced()
	case e.OfGroup():
		return other.OfGroup() && !other.wasAnnounced() && other.Since.Sub(e.Since) < groupDelay && other.Count < max(minGrown, growthFactor*e.Count)
	}
	return !other.wasAnnounced() && now.Sub(e.Since) < sameIncident
}

// outlastLeader gives e its own alarm if it has no leader any more, and its problem goes on. Failed messages that were
// part of a queue's incident need none, because its end has mentioned them, unless more keep coming.
func (e *Entry) outlastLeader() {
	const stragglers = 10
	wasMentioned := (strings.HasPrefix(e.PartOf, consumerPrefix) || strings.HasPrefix(e.PartOf, legacyHoldPrefix)) && e.Kind != Finding
	if e.ClearSince.IsZero() && (!wasMentioned || e.Count >= e.JoinedCount+stragglers) {
		e.PartOf = ""
	}
}

// delayAlarms defers the alarm of e while an alarm of its queue, which would cover it, may be about to come. On a busy
// queue it also updates SteadyFor, so that e is not announced again for growing at a steady rate.
func (e *Entry) delayAlarms(leaders []*Entry, busy bool, now time.Time) {
	age := now.Sub(e.Since)
	aboutToBeDue := slices.ContainsFunc(leaders, func(leader *Entry) bool {
		return leader.Pending && !leader.Muted && (leader.Kind == Failing || leader.Kind == Held && busy || e.Kind == Finding)
	})
	e.Deferred = !e.wasAnnounced() && (busy && age < groupDelay || aboutToBeDue && age < maxGroupDelay)
	if busy {
		e.SteadyFor = min(int64(age.Minutes()), maxSteadyMinutes)
	}
}

func (e *Entry) addEvidence(text string) {
	if len(e.Evidence) < maxEvidence && !slices.Contains(e.Evidence, text) {
		e.Evidence = append(e.Evidence, text)
	}
}
