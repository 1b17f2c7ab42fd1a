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

// Combine decides which incidents are announced as part of another. busy has the queues whose consumers have had messages lately.
func (l *List) Combine(busy map[Source]bool, now time.Time) {
	leaders := map[Source][]*Entry{}
	var others []*Entry
	for _, e := range l.Entries() {
		switch {
		case !e.EndedAt.IsZero(), len(e.Sources) != 1, e.Sources[0].Queue == "":
		case e.OfGroup(), e.Kind == Untaken, e.Kind == Finding:
			others = append(others, e)
		case e.OfConsumer(), e.Kind == Held:
			e.PartOf = ""
			leaders[e.Sources[0]] = append(leaders[e.Sources[0]], e)
		}
		if len(e.Sources) > 1 { // it has spread, which no alarm has said
			e.PartOf = ""
			e.Deferred = false
		}
	}
	slices.SortStableFunc(others, func(a, b *Entry) int { return a.Since.Compare(b.Since) })
	for _, e := range others {
		at := e.Sources[0]
		e.standFor(l.Open[at.consumerKey()])
		e.join(leaders[at], now)
		e.pace(leaders[at], busy[at], now)
		if e.OfGroup() && e.PartOf == "" && !e.Deferred && busy[at] {
			leaders[at] = append(leaders[at], e)
		}
	}
}

// standFor is for a quiet queue, whose first failure is announced long before it is seen to fail everything.
func (e *Entry) standFor(state *Entry) {
	if state == nil || state.Kind != Failing || state.wasTold() || !e.wasTold() || e.Muted || e.Kind == Finding {
		return
	}
	if e.Since.After(state.Began.Add(-groupDelay)) && !state.Began.IsZero() && state.Count < minGrown {
		state.PartOf = e.ID()
	}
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
	if e.Kind != Untaken || e.JoinedCount > 0 || leader.tellsOfFailures() {
		e.JoinedCount = e.Count
	}
	switch {
	case e.Kind == Finding:
		leader.addEvidence(e.Text)
	case e.Kind == Untaken:
		leader.addEvidence("Its dead letters are in " + e.Place)
	case !leader.OfGroup():
		leader.Group = cmp.Or(leader.Group, e.Group)
	}
}

// tellsOfFailures is false for an alarm that is only about a wait, and has gone out, so that it takes no more evidence.
func (e *Entry) tellsOfFailures() bool {
	return !e.wasTold() || !slices.Contains([]string{Stuck, Stalled, FallingBehind}, e.announcedKind())
}

// covers reports whether the alarm of e also stands for other.
func (e *Entry) covers(other *Entry, now time.Time) bool {
	switch {
	case e.Pending, e.PartOf != "", e.Muted, other.Muted, e.Kind == Paused:
		return false
	case e.Kind == Failing, e.Kind == Braked:
		return true
	case e.OfGroup():
		return other.OfGroup() && !other.wasTold() && other.Since.Sub(e.Since) < groupDelay && other.Count < max(minGrown, growthFactor*e.Count)
	}
	return !other.wasTold() && now.Sub(e.Since) < sameIncident
}

// outlastLeader makes news of evidence that goes on. Failed messages that only stay were mentioned at the end of their queue's incident.
func (e *Entry) outlastLeader() {
	const stragglers = 10
	wasMentioned := (strings.HasPrefix(e.PartOf, consumerPrefix) || strings.HasPrefix(e.PartOf, holdPrefix)) && e.Kind != Finding
	neverCovered := e.Kind == Untaken && e.JoinedCount == 0 && !e.wasTold()
	if e.ClearSince.IsZero() && (!wasMentioned || neverCovered || e.Count >= e.JoinedCount+stragglers) {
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
