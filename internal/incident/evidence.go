package incident

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// A queue has one alarm at a time. The groups, dead letters and findings that come with it are its evidence.

const (
	// sameIncident is how soon after an alarm other news of its queue counts as the same trouble.
	sameIncident = 30 * time.Minute

	// A busy queue's new group waits for groupDelay, in which the queue would be seen to fail. If it is, the group waits for that alarm.
	groupDelay    = time.Minute
	maxGroupDelay = 4 * time.Minute

	maxEvidence      = 3
	maxSteadyMinutes = 60
)

// Combine decides which incidents are announced as part of another. busy says of each watched queue whether its consumers
// have had messages lately.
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
	l.standForStates()
	slices.SortStableFunc(others, func(a, b *Entry) int { return a.Since.Compare(b.Since) })
	for _, e := range others {
		at := e.Sources[0]
		e.join(leaders[at], now)
		e.pace(leaders[at], busy[at], now)
		_, isWatched := busy[at]
		e.LeadsQueue = e.OfGroup() && e.PartOf == "" && !e.Deferred && (isWatched || e.LeadsQueue)
		if e.LeadsQueue {
			leaders[at] = append(leaders[at], e)
		}
	}
	for _, e := range l.Open {
		if e.OfGroup() {
			l.standForWaves(e)
		}
	}
}

// standForStates leaves out the queues to which a group has spread since its alarm. They get their own.
func (l *List) standForStates() {
	for _, e := range l.Entries() {
		if !e.EndedAt.IsZero() || !e.OfGroup() && (e.Kind != Untaken || e.IsWave()) {
			continue
		}
		if !e.wasTold() || e.NamedQueues == nil {
			e.NamedQueues = slices.Clone(e.Sources)
		}
		for _, at := range e.NamedQueues {
			e.standFor(l.Open[at.consumerKey()])
		}
	}
}

// standForWaves is for a group that begins with a wave of dead letters, or is announced with it. Its alarm says more.
func (l *List) standForWaves(group *Entry) {
	isDue := group.PartOf == "" && !group.wasTold() && !group.Muted
	for _, at := range group.NamedQueues {
		wave := l.Open[at.consumerKey()]
		if wave != nil && wave.IsWave() && !wave.wasTold() && (isDue || group.Since.After(wave.Began.Add(-queueDelay))) {
			wave.PartOf = group.ID()
		}
	}
}

// standFor is for a quiet queue, whose first failure is announced long before it is seen to fail everything.
func (e *Entry) standFor(state *Entry) {
	if state == nil || !state.isAboutFailures() || state.wasTold() || !e.wasTold() || e.Muted {
		return
	}
	if e.Since.After(state.Began.Add(-queueDelay)) && !state.Began.IsZero() && max(state.Count, e.Count) < minGrown {
		state.PartOf = e.ID()
	}
}

func (e *Entry) isAboutFailures() bool {
	return e.Kind == Failing || e.Kind == Held && !e.Hold.AreRetries
}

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

// covers reports whether the alarm of e also stands for other.
func (e *Entry) covers(other *Entry, now time.Time) bool {
	switch {
	case e.Pending, e.PartOf != "", e.Muted, other.Muted, e.Kind == Paused:
		return false
	case e.Kind == Failing, e.Kind == Braked:
		return true
	case e.IsWave():
		return other.Kind == Untaken && !other.wasTold()
	case e.OfGroup():
		return other.OfGroup() && !other.wasTold() && other.Since.Sub(e.Since) < groupDelay && other.Count < max(minGrown, growthFactor*e.Count)
	}
	return !other.wasTold() && now.Sub(e.Since) < sameIncident
}

// outlastLeader makes news of evidence that goes on. Failed messages that only stay were mentioned at the end of their queue's incident.
func (e *Entry) outlastLeader() {
	const stragglers = 10
	wasMentioned := (strings.HasPrefix(e.PartOf, consumerPrefix) || strings.HasPrefix(e.PartOf, holdPrefix)) && e.Kind != Finding
	if e.ClearSince.IsZero() && (!wasMentioned || e.Count >= e.JoinedCount+stragglers) {
		e.PartOf = ""
	}
}

// pace keeps a busy queue's failures from being announced just before the queue is, and again for growing at a steady rate.
func (e *Entry) pace(leaders []*Entry, busy bool, now time.Time) {
	age := now.Sub(e.Since)
	aboutToBeDue := slices.ContainsFunc(leaders, func(leader *Entry) bool {
		return leader.Pending && !leader.Muted && (leader.Kind == Failing || leader.Kind == Held && busy || e.Kind == Finding)
	})
	e.Deferred = !e.wasTold() && (busy && age < groupDelay || aboutToBeDue && age < maxGroupDelay)
	if busy {
		e.SteadyFor = min(int64(age.Minutes()), maxSteadyMinutes)
	}
}

func (e *Entry) addEvidence(text string) {
	if len(e.Evidence) < maxEvidence && !slices.Contains(e.Evidence, text) {
		e.Evidence = append(e.Evidence, text)
	}
}
