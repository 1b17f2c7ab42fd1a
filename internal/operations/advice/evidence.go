package advice

import (
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// evidence summarises the state of the queues in which a group's messages have failed. Above all, it says whether the
// release (the version of the service) in which they failed still runs.
type evidence struct {
	sinceLastFailure time.Duration
	undated          bool // some messages do not say when they failed, so sinceLastFailure means nothing

	stoppedQueue *Queue // one of the queues that has no consumer, or whose consumer has paused itself; may be nil

	// failingRelease is a release in which the group has failed. It is the last one of stoppedQueue, or else the one
	// that still runs in the queue with the most messages. beganInRelease is true if the group's first failure was in
	// that release, less than a day ago.
	failingRelease string
	beganInRelease bool

	// canRollBack is true if a release before failingRelease is known.
	canRollBack bool

	// failingSource is the queue in which failingRelease still runs. rollbackObjection tells people why that release
	// may not be to blame.
	failingSource     failures.Source
	rollbackObjection string

	// newReleases run now, in place of the releases that failed. If that is so in all of the group's queues,
	// fixedQueues is empty. Otherwise it lists those where it is so, and they have most of the messages.
	newReleases []string
	fixedQueues []string

	// alsoFailedIn is one of newReleases in which the group has failed, too.
	alsoFailedIn string

	// wasHeldToTheEnd says that most of the messages were held in the broker and tried again until their consumer gave
	// up, and parked them. Then no release is blamed.
	wasHeldToTheEnd bool

	// looksTransient says that the error names a service that is down or busy. Then no release is blamed either.
	looksTransient bool
}

func (a *Advisor) gatherEvidence(g *failures.Group) evidence {
	var lastFailure time.Time
	for _, span := range g.Spans {
		if span.LastAt.After(lastFailure) {
			lastFailure = span.LastAt
		}
	}
	e := evidence{sinceLastFailure: a.Now.Sub(lastFailure), undated: g.Undated}
	parkedAfterLastHold := g.Reasons[string(broker.ReasonLapsExhausted)]
	e.wasHeldToTheEnd = 2*parkedAfterLastHold > g.Count
	e.looksTransient = fingerprint.LooksTransient(g.Label())
	for _, q := range a.Queues {
		span, failedHere := g.Spans[failures.Source{Broker: q.Broker, Queue: q.Name}]
		if !failedHere {
			continue
		}
		if q.Consumers == 0 || q.Braked || q.PausedBy != "" {
			e.stoppedQueue = &q
			e.failingRelease = KnownRelease(span.LastRelease)
			e.canRollBack = a.canRollBack(&q, e.failingRelease)
			break
		}
		a.compareReleases(&e, g, &q, span)
	}
	return e.forWholeGroup(g)
}

// compareReleases adds to e whether q still runs the release in which the group has last failed there. span has the
// group's first and last failure in q.
func (a *Advisor) compareReleases(e *evidence, g *failures.Group, q *Queue, span failures.Span) {
	failedRelease := KnownRelease(span.LastRelease)
	if failedRelease == "" || len(q.Releases) == 0 {
		return
	}
	if !slices.Contains(q.Releases, failedRelease) {
		// A poll from before the failure proves nothing, because the failing release may have been deployed since.
		if q.ReleasesAt.After(span.LastAt) {
			e.fixedQueues = append(e.fixedQueues, q.Name)
			e.newReleases = append(e.newReleases, q.Releases...)
		}
		return
	}
	if g.Queues[q.Name] == largestCount(g.Queues) {
		e.failingRelease = failedRelease
		beganWithinDay := a.Now.Sub(span.FirstAt) < 24*time.Hour
		e.beganInRelease = span.FirstRelease == failedRelease && beganWithinDay
		e.failingSource = failures.Source{Broker: q.Broker, Queue: q.Name}
		e.canRollBack = a.canRollBack(q, failedRelease)
	}
}

func largestCount(counts map[string]int64) (largest int64) {
	for _, n := range counts {
		largest = max(largest, n)
	}
	return largest
}

func (a *Advisor) canRollBack(q *Queue, release string) bool {
	return a.hasEarlierRelease != nil && a.hasEarlierRelease(failures.Source{Broker: q.Broker, Queue: q.Name}, release)
}

// forWholeGroup corrects e after each of the group's queues has added to it. It blames no release for an outage. If
// only some queues run a new release, it keeps that fact only if they have most of the messages, and the group has not
// failed in that release too.
func (e evidence) forWholeGroup(g *failures.Group) evidence {
	if e.wasHeldToTheEnd || e.looksTransient {
		e.failingRelease = ""
		e.beganInRelease = false
	}
	slices.Sort(e.newReleases)
	e.newReleases = slices.Compact(e.newReleases)
	e.alsoFailedIn = firstFailedRelease(g, e.newReleases)
	if len(e.fixedQueues) == len(g.Spans) { // Spans has an entry for each queue of the group
		e.fixedQueues = nil
	} else if e.alsoFailedIn != "" || !haveMostMessages(g, e.fixedQueues) {
		e.fixedQueues = nil
		e.newReleases = nil
	}
	return e
}

// firstFailedRelease returns one of these releases in which a group has failed, in whichever queue.
func firstFailedRelease(g *failures.Group, releases []string) string {
	for _, release := range releases {
		for _, span := range g.Spans {
			if release == span.FirstRelease || release == span.LastRelease {
				return release
			}
		}
	}
	return ""
}

// haveMostMessages reports whether these queues have most of a group's messages. The group counts them by queue name,
// so the result is false if queues on two brokers share a name.
func haveMostMessages(g *failures.Group, queues []string) bool {
	var messages int64
	for _, name := range queues {
		messages += g.Queues[name]
	}
	return len(g.Queues) == len(g.Spans) && 2*messages > g.Count
}

// suspectsRelease reports whether the failures go on, began in the running release, and there is an earlier release to
// go back to.
func (e evidence) suspectsRelease() bool {
	return e.beganInRelease && e.canRollBack && e.sinceLastFailure <= ongoingWindow
}

// suggestsReplay reports whether the advice suggests a replay, even if only a try or only of some messages.
func (e evidence) suggestsReplay() bool {
	mayBeOver := e.undated || len(e.newReleases) > 0 || e.sinceLastFailure > ongoingWindow
	return e.stoppedQueue == nil && mayBeOver
}

// reliesOnShortSilence reports whether a replay would be advised only because the group has got no new messages for
// less than sampleInterval. That proves little: the consumer may be holding the new failures in the broker instead of
// parking them.
func (e evidence) reliesOnShortSilence() bool {
	return e.suggestsReplay() && len(e.newReleases) == 0 && e.sinceLastFailure < sampleInterval
}

// blamesConsumer is asked about messages that their consumer has called malformed. It reports whether the consumer may
// have been wrong: it has paused itself because most messages fail, or the release that failed has been replaced. A bad
// release can call good messages malformed, as when it answers 422 to everything.
func (e evidence) blamesConsumer() bool {
	if e.stoppedQueue != nil {
		return e.stoppedQueue.Braked
	}
	return len(e.newReleases) > 0 && e.alsoFailedIn == ""
}
