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
// But a group that is announced first can lead too. A wave is a queue's incident about new dead letters. Start with
// [List.Combine].

const (
	// For sameIncidentWindow after a queue's incident has begun, the queue's other problems count as part of it.
	sameIncidentWindow = 30 * time.Minute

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
	leaders, candidates := l.splitLeadersAndCandidates()
	l.coverQueueStates()

	// The oldest candidate goes first, because a group that gets its own alarm may lead the later ones.
	slices.SortStableFunc(candidates, func(a, b *Entry) int { return a.Since.Compare(b.Since) })
	for _, e := range candidates {
		source := e.Sources[0]
		e.joinLeader(leaders[source], now)
		e.deferForQueueAlarm(leaders[source], busy[source], now)

		// A group with its own alarm leads if its queue is watched, or if it has led before.
		_, isWatched := busy[source]
		hasOwnAlarm := e.PartOf == "" && !e.Deferred
		mayLead := isWatched || e.LeadsQueue
		e.LeadsQueue = e.OfGroup() && hasOwnAlarm && mayLead
		if e.LeadsQueue {
			leaders[source] = append(leaders[source], e)
		}
	}
	for _, e := range l.Open {
		if e.OfGroup() {
			l.coverWaves(e)
		}
	}
}

// splitLeadersAndCandidates sorts the open entries that concern a single queue. The states of queues are the leaders,
// and the entries that those may cover are the candidates. It also clears PartOf where that must be decided anew.
func (l *List) splitLeadersAndCandidates() (leaders map[Source][]*Entry, candidates []*Entry) {
	leaders = map[Source][]*Entry{}
	for _, e := range l.Entries() {
		if len(e.Sources) > 1 { // it has spread to other queues, which the alarm of one queue has not said
			e.PartOf = ""
			e.Deferred = false
		}
		isOfOneQueue := len(e.Sources) == 1 && e.Sources[0].Queue != ""
		if !e.EndedAt.IsZero() || !isOfOneQueue {
			continue
		}
		source := e.Sources[0]
		switch {
		case e.IsWave(): // it keeps the PartOf that coverWaves has given it
			leaders[source] = append(leaders[source], e)
		case e.OfConsumer():
			e.PartOf = "" // coverQueueStates may set it again
			leaders[source] = append(leaders[source], e)
		case e.OfGroup(), e.Kind == Untaken, e.Kind == Finding:
			candidates = append(candidates, e)
		}
	}
	return leaders, candidates
}

// coverQueueStates lets an alarm about failed messages cover the states of the queues that it has named. A queue to
// which the failure spreads after that alarm was not named, and so gets its own.
func (l *List) coverQueueStates() {
	for _, e := range l.Entries() {
		isDeadLetterReminder := e.Kind == Untaken && !e.IsWave()
		isOfFailedMessages := e.OfGroup() || isDeadLetterReminder
		if !e.EndedAt.IsZero() || !isOfFailedMessages {
			continue
		}
		if !e.wasAnnounced() || e.NamedQueues == nil { // the list follows Sources until the alarm is sent
			e.NamedQueues = slices.Clone(e.Sources)
		}
		for _, source := range e.NamedQueues {
			e.coverQueueState(l.Open[source.stateKey()])
		}
	}
}

// coverWaves lets a group cover the waves of its queues that are not announced yet, because the group's alarm says
// more. A group that is already announced does not cover a wave that began much later.
func (l *List) coverWaves(group *Entry) {
	groupIsDue := group.PartOf == "" && !group.wasAnnounced() && !group.Muted
	for _, source := range group.NamedQueues {
		wave := l.Open[source.stateKey()]
		if wave == nil || !wave.IsWave() || wave.wasAnnounced() {
			continue
		}
		if groupIsDue || group.mayBeSameBugAs(wave) {
			wave.PartOf = group.ID()
		}
	}
}

// mayBeSameBugAs reports whether e is recent enough to be the same bug as a queue's state: it began after the queue's
// problem, or less than announceDelay before.
func (e *Entry) mayBeSameBugAs(state *Entry) bool {
	return e.Since.After(state.Began.Add(-announceDelay))
}

// coverQueueState lets the alarm that e has sent cover a queue's state, which may be nil. On a queue with little
// traffic, the first failure is announced long before serve sees that everything fails, and that is no second bug.
func (e *Entry) coverQueueState(state *Entry) {
	if state == nil || !state.isAboutFailures() || state.wasAnnounced() {
		return
	}
	hasAlarmed := e.wasAnnounced() && !e.Muted
	beganTogether := e.mayBeSameBugAs(state) && !state.Began.IsZero()
	isSmall := max(state.Count, e.Count) < minGrownCount // with more messages, the state gets its own alarm
	if hasAlarmed && beganTogether && isSmall {
		state.PartOf = e.ID()
	}
}

// isAboutFailures reports whether most attempts of the queue fail, or it holds messages after their last attempt.
func (e *Entry) isAboutFailures() bool {
	holdsFailedMessages := e.Kind == Held && !e.Hold.AreRetries
	return e.Kind == Failing || holdsFailedMessages
}

// joinLeader makes e part of the first leader that covers it, and adds what e knows to that leader's alarm.
func (e *Entry) joinLeader(leaders []*Entry, now time.Time) {
	i := slices.IndexFunc(leaders, func(leader *Entry) bool {
		alreadyLeads := leader.ID() == e.PartOf && !leader.Muted
		return alreadyLeads || leader.covers(e, now)
	})
	if i < 0 {
		e.regainOwnAlarm()
		return
	}
	leader := leaders[i]
	if leader.OfGroup() && e.PartOf != "" && e.hasOutgrown(leader) {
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
	case !leader.OfGroup(): // e is a group, whose error the queue's alarm can then name
		leader.Group = cmp.Or(leader.Group, e.Group)
	}
}

// hasOutgrown reports whether e has so many more messages than a leading group that it needs its own alarm.
func (e *Entry) hasOutgrown(leader *Entry) bool {
	return e.Count >= max(minGrownCount, growthFactor*leader.Count)
}

// covers reports whether the alarm of the leader e makes an alarm for other needless.
func (e *Entry) covers(other *Entry, now time.Time) bool {
	sendsNoAlarm := e.Pending || e.PartOf != "" || e.Muted
	if sendsNoAlarm || other.Muted || e.Kind == Paused {
		return false
	}
	if e.Kind == Failing || e.Kind == Braked { // most messages fail, which covers even what was announced before
		return true
	}
	if other.wasAnnounced() {
		return false
	}
	switch {
	case e.IsWave(): // it covers only the reminder that the store does not take the dead-letter queue
		return other.Kind == Untaken
	case e.OfGroup():
		beganTogether := other.Since.Sub(e.Since) < groupDelay
		return other.OfGroup() && beganTogether && !other.hasOutgrown(e)
	}
	return now.Sub(e.Since) < sameIncidentWindow
}

// regainOwnAlarm gives e its own alarm if it has no leader any more, and its problem goes on. The end of a queue's
// incident has already mentioned its failed messages. So those get an alarm only if more keep coming.
func (e *Entry) regainOwnAlarm() {
	const stragglers = 10 // fewer further messages than this do not count as coming
	wasLedByQueue := strings.HasPrefix(e.PartOf, stateKeyPrefix) || strings.HasPrefix(e.PartOf, legacyHoldPrefix)
	wasMentioned := wasLedByQueue && e.Kind != Finding
	needsAlarm := !wasMentioned || e.Count >= e.JoinedCount+stragglers
	if e.ClearSince.IsZero() && needsAlarm {
		e.PartOf = ""
	}
}

// deferForQueueAlarm defers the alarm of e while an alarm of its queue, which would cover it, may be about to come. On
// a busy queue it also updates SteadyFor, so that e is not announced again for growing at a steady rate.
func (e *Entry) deferForQueueAlarm(leaders []*Entry, busy bool, now time.Time) {
	age := now.Sub(e.Since)
	isWorthWaitingFor := func(leader *Entry) bool {
		if !leader.Pending || leader.Muted {
			return false
		}
		holdsOnBusyQueue := leader.Kind == Held && busy
		return leader.Kind == Failing || holdsOnBusyQueue || e.Kind == Finding
	}
	queueMayFail := busy && age < groupDelay
	leaderIsComing := slices.ContainsFunc(leaders, isWorthWaitingFor) && age < maxGroupDelay
	shouldWait := queueMayFail || leaderIsComing
	e.Deferred = shouldWait && !e.wasAnnounced()
	if busy {
		e.SteadyFor = min(int64(age.Minutes()), maxSteadyMinutes)
	}
}

func (e *Entry) addEvidence(text string) {
	if len(e.Evidence) < maxEvidence && !slices.Contains(e.Evidence, text) {
		e.Evidence = append(e.Evidence, text)
	}
}
