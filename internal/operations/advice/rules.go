package advice

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
)

// ongoingWindow is how long after its last message a group counts as still failing. The default backoff schedule takes
// two minutes.
const ongoingWindow = 5 * time.Minute

// sampleLasts is how long a consumer on its defaults parks no second message with the same error.
const sampleLasts = 2 * time.Hour

// advise applies the rules, in order, to a group of waiting messages.
func (a *Advisor) advise(g *failures.Group) Advice {
	if g.Count == 0 {
		return Advice{}
	}
	if i := slices.IndexFunc(a.Plans, func(p failures.Plan) bool { return planCovers(&p, g) }); i >= 0 {
		return ForPlan(&a.Plans[i])
	}
	if strings.HasPrefix(g.Title, sensitive.HiddenError) {
		return Advice{Do: "Fix the cause, and then discard them", Because: "They match sensitive_keys, so they are never sent again.", Futile: true}
	}
	e := a.gatherEvidence(g)
	if e.beganInRelease && a.inherited != nil && a.inherited(g) {
		e.beganInRelease = false // the release may be the fix, and a rollback would bring their first failure back
	}
	if g.Reasons[string(broker.ReasonMalformed)] == g.Count && !e.pointsAtConsumer() {
		return a.withHistory(e, g).adviseMalformed()
	}
	if e.suggestsReplay() && a.replayIsFailing(g) {
		return Advice{Do: "Check the fix: a replay has failed again", Because: "Its consumer is still retrying the copy. If you have fixed it since, replay."}
	}
	if g.Undated && e.idleQueue == nil {
		return Advice{Do: "Replay once it is fixed", Because: "The messages do not say when they failed, so the fault may be old or new."}
	}
	if q := a.queueWithRestOf(g); q != nil && e.mayBeQuietSample() {
		return Advice{
			Do:      "Check the held messages of " + q.Name + " first",
			Because: "It has " + textfmt.Amount(q.Held, "held message") + ", so these may be samples of a failure that goes on. Replay them once it is over.",
		}
	}
	return a.withHistory(e, g).advise()
}

// withHistory reads it only if the advice would be a rollback.
func (a *Advisor) withHistory(e evidence, g *failures.Group) evidence {
	if e.suspectsRelease() && a.detail != nil {
		e.againstRollback = againstRollback(a.detail(e.failingSource), e.failingRelease, g.Count)
	}
	return e
}

// suspectsRelease reports whether failures that go on began in the running release, and there is one to go back to.
func (e evidence) suspectsRelease() bool {
	return e.beganInRelease && e.canRollBack && e.sinceLastFailure <= ongoingWindow
}

func (e evidence) mayBeQuietSample() bool {
	return e.suggestsReplay() && len(e.newReleases) == 0 && e.sinceLastFailure < sampleLasts
}

// queueWithRestOf returns a queue of whose held messages g may have only samples. Such a group is quiet while the service fails.
func (a *Advisor) queueWithRestOf(g *failures.Group) *Queue {
	for _, q := range a.Queues {
		_, there := g.Spans[failures.Source{Broker: q.Broker, Queue: q.Name}]
		if there && q.Held > g.Queues[q.Name] && g.Reasons[string(broker.ReasonExhausted)] > 0 {
			return &q
		}
	}
	return nil
}

// ForPlan returns the advice for messages that an open plan has.
func ForPlan(p *failures.Plan) Advice {
	return Advice{Do: fmt.Sprintf("Plan %d %s", p.ID, StagePhrase(p)), Because: fmt.Sprintf("%s made it: “%s”.", p.Author, p.Why), Plan: p.ID}
}

// replayIsFailing reports whether a copy is being retried in one of the queues in which a group's messages wait.
func (a *Advisor) replayIsFailing(g *failures.Group) bool {
	if i := slices.IndexFunc(a.retrying, func(r failures.Group) bool { return r.ID == g.ID }); i >= 0 {
		for source := range a.retrying[i].Spans {
			if _, there := g.Spans[source]; there {
				return true
			}
		}
	}
	return false
}

// planCovers reports whether a plan may still have at least half of a group's messages.
func planCovers(p *failures.Plan, g *failures.Group) bool {
	here := false
	for source := range g.Spans {
		sent := func(t failures.Target) bool { return t.Broker == source.Broker }
		here = here || p.Sources[source.Queue] && (p.Kind == failures.Discard || slices.ContainsFunc(p.Targets, sent))
	}
	return here && !p.Stage.Final() && len(p.Again()) == 0 && 2*min(p.Groups[g.ID], p.ToGo()) >= g.Count
}

// StagePhrase describes the stage of an open plan, as in "is paused". It is empty for a final stage.
func StagePhrase(p *failures.Plan) string {
	if p.PausedForRelease() {
		return "is scheduled for a release"
	}
	if p.Waits() {
		return "keeps trying"
	}
	return stagePhrases[p.Stage]
}

var stagePhrases = map[failures.Stage]string{
	failures.Choosing: "is being made", failures.Ready: "is ready to start", failures.Asked: "needs approval", failures.Trying: "is on trial",
	failures.Running: "is running", failures.Paused: "is paused", failures.Stopped: "has stopped by itself",
}

// evidence summarises the state of the queues in which a group's messages have failed.
type evidence struct {
	sinceLastFailure time.Duration // since the last failure
	undated          bool          // so that means nothing

	idleQueue *Queue // has no consumer

	// failingRelease is a release in which the group has failed. It is that of idleQueue, or still runs in the queue
	// with the most messages. beganInRelease is true if the group began in it, within a day.
	failingRelease string
	beganInRelease bool

	// canRollBack is true if a release before failingRelease is known.
	canRollBack bool

	// failingSource is where failingRelease still runs. againstRollback says why it may not be to blame.
	failingSource   failures.Source
	againstRollback string

	// newReleases have replaced the releases that failed: in all queues, or else in fixedQueues, which have most of
	// the messages.
	newReleases []string
	fixedQueues []string

	// alsoFailedIn is one of newReleases in which the group has failed, too.
	alsoFailedIn string

	// outage says that most of the messages were held until their laps ran out. Then no release is blamed.
	outage bool

	// transient says that the error names a service that is down or busy. Then no release is blamed either.
	transient bool
}

func (a *Advisor) gatherEvidence(g *failures.Group) evidence {
	var last time.Time
	for _, span := range g.Spans {
		if span.LastAt.After(last) {
			last = span.LastAt
		}
	}
	e := evidence{sinceLastFailure: a.Now.Sub(last), undated: g.Undated, outage: 2*g.Reasons[string(broker.ReasonLapsExhausted)] > g.Count}
	e.transient = fingerprint.LooksTransient(g.Label())
	var most int64
	for _, n := range g.Queues {
		most = max(most, n)
	}
	for _, q := range a.Queues {
		span, there := g.Spans[failures.Source{Broker: q.Broker, Queue: q.Name}]
		switch failed := KnownRelease(span.LastRelease); {
		case !there, e.idleQueue != nil:
		case q.Consumers == 0, q.Braked:
			e.idleQueue = &q
			e.failingRelease = failed
			e.canRollBack = a.canRollBack(&q, failed)
		case failed == "" || len(q.Releases) == 0:
		case slices.Contains(q.Releases, failed):
			if g.Queues[q.Name] == most {
				e.failingRelease, e.beganInRelease = failed, span.FirstRelease == failed && a.Now.Sub(span.FirstAt) < 24*time.Hour
				e.failingSource = failures.Source{Broker: q.Broker, Queue: q.Name}
				e.canRollBack = a.canRollBack(&q, failed)
			}
		case q.ReleasesAt.After(span.LastAt): // an older poll may not know of the release that fails
			e.fixedQueues = append(e.fixedQueues, q.Name)
			e.newReleases = append(e.newReleases, q.Releases...)
		}
	}
	return e.forMajority(g)
}

func (a *Advisor) canRollBack(q *Queue, release string) bool {
	return a.hasEarlier != nil && a.hasEarlier(failures.Source{Broker: q.Broker, Queue: q.Name}, release)
}

// forMajority drops what does not hold for most of a group's messages.
func (e evidence) forMajority(g *failures.Group) evidence {
	if e.outage || e.transient {
		e.failingRelease = ""
		e.beganInRelease = false
	}
	slices.Sort(e.newReleases)
	e.newReleases = slices.Compact(e.newReleases)
	e.alsoFailedIn = firstFailedRelease(g, e.newReleases)
	if len(e.fixedQueues) == len(g.Spans) {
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

// haveMostMessages reports whether these queues have most of a group's messages. It cannot tell if two brokers share a queue's name.
func haveMostMessages(g *failures.Group, queues []string) bool {
	var messages int64
	for _, name := range queues {
		messages += g.Queues[name]
	}
	return len(g.Queues) == len(g.Spans) && 2*messages > g.Count
}

// suggestsReplay reports whether the advice suggests a replay, even if only a try or only of some messages.
func (e evidence) suggestsReplay() bool {
	return e.idleQueue == nil && (e.undated || len(e.newReleases) > 0 || e.sinceLastFailure > ongoingWindow)
}

// pointsAtConsumer reports whether the brake has stopped the consumer, or the release that failed has been replaced.
// A bad release can call good messages malformed, as when it answers 422 to everything. They then need the usual advice.
func (e evidence) pointsAtConsumer() bool {
	if e.idleQueue != nil {
		return e.idleQueue.Braked
	}
	return len(e.newReleases) > 0 && e.alsoFailedIn == ""
}

// adviseMalformed names the release in which the failures began. The sender may have changed at the same time.
func (e evidence) adviseMalformed() Advice {
	if !e.suspectsRelease() || e.againstRollback != "" {
		return ForMalformed()
	}
	return Advice{
		Do:      fmt.Sprintf("Roll back %s first, unless the sender has changed", e.failingRelease),
		Because: "Their consumer could not decode them. That began in this release, which still runs.",
		Futile:  true,
	}
}

const trial = " The plan tries one message first, unless its preview says otherwise."

func (e evidence) advise() Advice {
	last := "The last one failed " + FormatDuration(e.sinceLastFailure) + " ago"
	switch {
	case e.idleQueue != nil:
		return e.adviseIdle()
	case len(e.fixedQueues) > 0:
		return e.advisePartialReplay()
	case len(e.newReleases) > 0 && e.alsoFailedIn != "":
		return Advice{Do: "Try a replay, but it also failed in " + e.alsoFailedIn, Because: last + ". Another release runs now, but this failure has also happened in that one." + trial}
	case len(e.newReleases) > 0:
		return Advice{Do: "Replay: " + strings.Join(e.newReleases, " or ") + " runs now", Because: last + ", in a release that no longer runs." + trial, Replay: true}
	case e.sinceLastFailure > ongoingWindow && e.failingRelease != "":
		return Advice{Do: fmt.Sprintf("Try a replay, but %s still runs", e.failingRelease), Because: last + ", in the release that still runs." + trial}
	case e.sinceLastFailure > ongoingWindow:
		return Advice{Do: "Try a replay: none for " + FormatDuration(e.sinceLastFailure), Because: last + "." + trial, Replay: true}
	}
	return e.adviseOngoing(last)
}

func (e evidence) adviseOngoing(last string) Advice {
	switch {
	case e.outage:
		return Advice{Do: "Replay when the outage is over", Because: last + ". They were held as often as their consumer allows: check what it needs." + trial}
	case e.transient:
		return Advice{Do: keepTrying, Because: last + ". The error says that another service is down or slow. " +
			"With holdfast serve, a replay can keep trying until it is back."}
	case e.againstRollback != "":
		return Advice{Do: "Fix the messages or the service first", Because: last + ", in " + e.failingRelease + ". " + e.againstRollback, Futile: true}
	case e.beganInRelease && e.canRollBack:
		return Advice{Do: fmt.Sprintf("Roll back %s first: a replay would fail", e.failingRelease), Because: last + ". It began in that release, which still runs.", Futile: true}
	case e.failingRelease != "":
		return Advice{Do: fmt.Sprintf("Fix it first: %s still runs", e.failingRelease), Because: last + ", in that release. A replay would fail.", Futile: true}
	}
	return Advice{Do: "Fix it first: it failed " + FormatDuration(e.sinceLastFailure) + " ago", Because: "If you have fixed it since, replay." + trial}
}

func (e evidence) advisePartialReplay() Advice {
	const maxBytes = 200
	names := strings.Join(e.fixedQueues, ", ")
	if len(names) > maxBytes {
		names = broker.CutText(names, maxBytes-1) + "…"
	}
	where := e.fixedQueues[0]
	if len(e.fixedQueues) > 1 {
		where = fmt.Sprint(len(e.fixedQueues), " queues")
	}
	return Advice{
		Do:      fmt.Sprintf("Replay only those of %s: %s runs now", where, strings.Join(e.newReleases, " or ")),
		Because: fmt.Sprintf("The release that failed no longer runs in %s. Elsewhere a replay may fail, so filter the messages by queue.", names),
	}
}

// adviseIdle allows for a brake that has left no sign. Just after failures, that is likely.
func (e evidence) adviseIdle() Advice {
	fix := "Fix it"
	if e.failingRelease != "" && e.canRollBack {
		fix = "Fix or roll back " + e.failingRelease
	}
	if e.idleQueue.Braked {
		return Advice{
			Do:      fix + ": the brake has paused " + e.idleQueue.Name,
			Because: "Most messages failed. If they are wrong themselves, let them pass the brake to park the rest, and replay them with an edit.",
		}
	}
	a := Advice{Do: "Check the consumer of " + e.idleQueue.Name, Because: "It takes no messages: it is down, paused by a person, or paused by the brake because most of them failed."}
	if e.idleQueue.Ready > 0 {
		a.Because += " Its backlog is " + textfmt.Number(e.idleQueue.Ready) + "."
	}
	if e.sinceLastFailure <= ongoingWindow && !e.undated {
		a.Do = fix + ": the consumer of " + e.idleQueue.Name + " has stopped"
	}
	return a
}

// ForOutage returns the advice for messages that are held in these queues with the same error.
func ForOutage(held int64, queues []Queue, now time.Time) Advice {
	var next time.Time
	for _, q := range queues {
		if q.Consumers == 0 {
			return Advice{Do: "Check the consumer of " + q.Name, Because: "It takes no messages now. It may be down, or paused by the brake or for the outage: its /health says which."}
		}
		if at := q.HoldEndsAt; at.After(now) && (next.IsZero() || at.Before(next)) {
			next = at
		}
	}
	a := Advice{
		Do:      "Fix the cause: they return by themselves",
		Because: textfmt.Amount(held, "message") + " will be tried again when the hold ends. By default, one that still fails after two hours is parked.",
	}
	if !next.IsZero() {
		a.Do += " at " + next.UTC().Format("15:04") + " UTC"
	}
	return a
}

// ForMalformed returns the advice for a group whose messages could not be decoded, if nothing says who is to blame.
func ForMalformed() Advice {
	return Advice{
		Do:      "Fix the consumer or the sender first",
		Because: "Their consumer could not decode them. If it was wrong, fix it or roll it back, and replay them. If the messages are wrong, replay them with an edit.",
	}
}

const keepTrying = "Keep trying: it looks like an outage"

// KeepsTrying reports whether it advises a replay that repeats its trial.
func (a Advice) KeepsTrying() bool { return a.Do == keepTrying }
