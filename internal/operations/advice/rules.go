package advice

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
)

// This file turns the [evidence] about a group of failed messages into advice. In each function, the first rule that
// applies wins. A "release" is a version of the service that consumes the queue.

// ongoingWindow is how long after its last failure a group counts as still failing. It is longer than the two minutes
// for which a message is retried by default.
const ongoingWindow = 5 * time.Minute

// When many messages fail with one error, a consumer parks one as a sample, and holds the others in the broker to try
// them later. With its defaults, a process parks no second sample of that error for sampleInterval.
const sampleInterval = 2 * time.Hour

// advise returns the advice for a group whose messages wait for a person's decision.
func (a *Advisor) advise(g *failures.Group) Advice {
	if g.Count == 0 {
		return Advice{}
	}
	if i := slices.IndexFunc(a.Plans, func(p failures.Plan) bool { return planCovers(&p, g) }); i >= 0 {
		return ForPlan(&a.Plans[i])
	}
	if advice, applies := byTitle(g.Title); applies {
		return advice
	}
	e := a.gatherEvidence(g)
	if e.beganInRelease && a.failedInOtherRelease != nil && a.failedInOtherRelease(g) {
		// These are replayed messages that had first failed in another release. This release may be the fix for that
		// failure, and a rollback would bring it back.
		e.beganInRelease = false
	}
	allAreMalformed := g.Reasons[string(broker.ReasonMalformed)] == g.Count
	if allAreMalformed && !e.blamesConsumer() {
		return a.withRollbackObjection(e, g).adviseMalformed()
	}
	if e.suggestsReplay() && a.replayIsFailing(g) {
		return Advice{Do: "Check the fix: a replay has failed again", Because: "Its consumer is still retrying the copy. If you have fixed it since, replay."}
	}
	if g.Undated && e.stoppedQueue == nil {
		return Advice{Do: "Replay once it is fixed", Because: "The messages do not say when they failed, so the fault may be old or new."}
	}
	if q := a.queueWithMoreHeld(g); q != nil && e.reliesOnShortSilence() {
		return Advice{
			Do:      "Check the held messages of " + q.Name + " first",
			Because: "It has " + textfmt.Amount(q.Held, "held message") + ", so these may be samples of a failure that goes on. Replay them once it is over.",
		}
	}
	return a.withRollbackObjection(e, g).advise()
}

// byTitle returns the advice for a group whose error is Holdfast's own.
func byTitle(title string) (advice Advice, applies bool) {
	if strings.HasPrefix(title, sensitive.HiddenError) {
		return Advice{Do: "Fix the cause, and then discard them", Because: "They match sensitive_keys, so they are never sent again.", Futile: true}, true
	}
	return ForInbox(title)
}

// withRollbackObjection adds to e what the queue's history says against a rollback. It reads that history only if the
// running release is suspected.
func (a *Advisor) withRollbackObjection(e evidence, g *failures.Group) evidence {
	if e.suspectsRelease() && a.detail != nil {
		e.rollbackObjection = againstRollback(a.detail(e.failingSource), e.failingRelease, g.Count)
	}
	return e
}

// queueWithMoreHeld returns a queue that has more held messages than g has messages from it, or nil. g may then have
// only the samples of a failure that goes on.
func (a *Advisor) queueWithMoreHeld(g *failures.Group) *Queue {
	for _, q := range a.Queues {
		_, failedHere := g.Spans[failures.Source{Broker: q.Broker, Queue: q.Name}]
		mayHaveSamples := g.Reasons[string(broker.ReasonExhausted)] > 0 // a sample is parked with this reason
		if failedHere && q.Held > g.Queues[q.Name] && mayHaveSamples {
			return &q
		}
	}
	return nil
}

// replayIsFailing reports whether a replayed message of this group has failed again, and is being retried in one of the
// group's queues.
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

// adviseMalformed is for messages that could not be decoded. It advises a rollback if the failures began in the running
// release, but allows that the sender may have changed at the same time.
func (e evidence) adviseMalformed() Advice {
	if !e.suspectsRelease() || e.rollbackObjection != "" {
		return ForMalformed()
	}
	return Advice{
		Do:      fmt.Sprintf("Roll back %s first, unless the sender has changed", e.failingRelease),
		Because: "Their consumer could not decode them. That began in this release, which still runs.",
		Futile:  true,
	}
}

// trialNote tells the user that a replay from the failure store (a "plan") begins with one message, as a trial.
const trialNote = " The plan tries one message first, unless its preview says otherwise."

// advise chooses between a replay, a fix and a rollback, for a group that is none of the special cases of
// [Advisor.advise].
func (e evidence) advise() Advice {
	lastFailed := "The last one failed " + FormatDuration(e.sinceLastFailure) + " ago"
	switch {
	case e.stoppedQueue != nil:
		return e.adviseStoppedConsumer()
	case len(e.fixedQueues) > 0:
		return e.advisePartialReplay()
	case len(e.newReleases) > 0 && e.alsoFailedIn != "":
		return Advice{Do: "Try a replay, but it also failed in " + e.alsoFailedIn, Because: lastFailed + ". Another release runs now, but this failure has also happened in that one." + trialNote}
	case len(e.newReleases) > 0:
		return Advice{Do: "Replay: " + strings.Join(e.newReleases, " or ") + " runs now", Because: lastFailed + ", in a release that no longer runs." + trialNote, Replay: true}
	case e.sinceLastFailure > ongoingWindow && e.failingRelease != "":
		return Advice{Do: fmt.Sprintf("Try a replay, but %s still runs", e.failingRelease), Because: lastFailed + ", in the release that still runs." + trialNote}
	case e.sinceLastFailure > ongoingWindow:
		return Advice{Do: "Try a replay: none for " + FormatDuration(e.sinceLastFailure), Because: lastFailed + "." + trialNote, Replay: true}
	}
	return e.adviseOngoing(lastFailed)
}

// adviseOngoing is for a group that is still failing. lastFailed is a sentence that says when it last did.
func (e evidence) adviseOngoing(lastFailed string) Advice {
	switch {
	case e.wasHeldToTheEnd:
		return Advice{Do: "Replay when the outage is over", Because: lastFailed + ". They were held as often as their consumer allows: check what it needs." + trialNote}
	case e.looksTransient:
		return Advice{Do: keepTrying, Because: lastFailed + ". The error says that another service is down or slow. " +
			"With holdfast serve, a replay can keep trying until it is back."}
	case e.rollbackObjection != "":
		return Advice{Do: "Fix the messages or the service first", Because: lastFailed + ", in " + e.failingRelease + ". " + e.rollbackObjection, Futile: true}
	case e.beganInRelease && e.canRollBack:
		return Advice{Do: fmt.Sprintf("Roll back %s first: a replay would fail", e.failingRelease), Because: lastFailed + ". It began in that release, which still runs.", Futile: true}
	case e.failingRelease != "":
		return Advice{Do: fmt.Sprintf("Fix it first: %s still runs", e.failingRelease), Because: lastFailed + ", in that release. A replay would fail.", Futile: true}
	}
	return Advice{Do: "Fix it first: it failed " + FormatDuration(e.sinceLastFailure) + " ago", Because: "If you have fixed it since, replay." + trialNote}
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

// adviseStoppedConsumer is for a queue whose consumer takes no messages. A consumer that has paused itself (by its
// "brake") may look like one that is down. Just after failures, a pause is likely, so the advice is then to fix the
// service.
func (e evidence) adviseStoppedConsumer() Advice {
	fix := "Fix it"
	if e.failingRelease != "" && e.canRollBack {
		fix = "Fix or roll back " + e.failingRelease
	}
	if by := e.stoppedQueue.PausedBy; by != "" {
		return Advice{Do: fix + ", and then resume " + e.stoppedQueue.Name, Because: "It takes no messages, because " + by + " has paused it."}
	}
	if e.stoppedQueue.Braked {
		return Advice{
			Do:      fix + ": the brake has paused " + e.stoppedQueue.Name,
			Because: "Most messages failed. If they are wrong themselves, let them pass the brake to park the rest, and replay them with an edit.",
		}
	}
	advice := Advice{Do: "Check the consumer of " + e.stoppedQueue.Name, Because: "It takes no messages: it is down, paused by a person, or paused by the brake because most of them failed."}
	if e.stoppedQueue.Ready > 0 {
		advice.Because += " Its backlog is " + textfmt.Number(e.stoppedQueue.Ready) + "."
	}
	if e.sinceLastFailure <= ongoingWindow && !e.undated {
		advice.Do = fix + ": the consumer of " + e.stoppedQueue.Name + " has stopped"
	}
	return advice
}

// ForOutage returns the advice for messages that are held in these queues with the same error. The consumer tries held
// messages again by itself.
func ForOutage(held int64, queues []Queue, now time.Time) Advice {
	var nextReturn time.Time
	for _, q := range queues {
		switch {
		case q.PausedBy != "":
			return Advice{Do: "Fix the cause, and then resume " + q.Name, Because: "It takes no messages, because " + q.PausedBy + " has paused it."}
		case q.Braked:
			return Advice{Do: "Fix the cause: the brake has paused " + q.Name, Because: "Most of its messages failed."}
		case q.Consumers == 0:
			return Advice{Do: "Check the consumer of " + q.Name, Because: "It takes no messages now. It may be down, or paused by the brake or for the outage: its /health says which."}
		}
		if at := q.HoldEndsAt; at.After(now) && (nextReturn.IsZero() || at.Before(nextReturn)) {
			nextReturn = at
		}
	}
	advice := Advice{
		Do:      "Fix the cause: they return by themselves",
		Because: textfmt.Amount(held, "message") + " will be tried again when the hold ends. By default, one that still fails after two hours is parked.",
	}
	if !nextReturn.IsZero() {
		advice.Do += " at " + nextReturn.UTC().Format("15:04") + " UTC"
	}
	return advice
}

// ForMalformed returns the advice for a group whose messages could not be decoded, if nothing says who is to blame.
func ForMalformed() Advice {
	return Advice{
		Do:      "Fix the consumer or the sender first",
		Because: "Their consumer could not decode them. If it was wrong, fix it or roll it back, and replay them. If the messages are wrong, replay them with an edit.",
	}
}

const keepTrying = "Keep trying: it looks like an outage"

// KeepsTrying reports whether the advice is a replay that tries again at intervals until an outage is over.
func (a Advice) KeepsTrying() bool { return a.Do == keepTrying }
