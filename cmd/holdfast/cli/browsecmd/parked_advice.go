package browsecmd

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file chooses the commands that holdfast parked suggests at its end. A source is a work queue, such as orders,
// and a group is the messages that have the same error. parked_advice_replay.go has the rules for replays.

// ifStuck introduces holdfast queue. A user who finds no failed message is often looking for why a queue does not work.
const ifStuck = "if messages are stuck or missing"

// secretsRemark is about the messages that the setting sensitive_keys declares secret.
const secretsRemark = "no replay sends the messages that match sensitive_keys. Held ones return by themselves, and the others can only be discarded"

// advisor decides on the next steps, and prints nothing.
type advisor struct {
	session  *queuesession.Session
	req      *parkedRequest
	scan     *scanResult
	facts    *textFacts
	commands commandBuilder
}

func newAdvisor(session *queuesession.Session, req *parkedRequest, scan *scanResult, facts *textFacts) advisor {
	return advisor{session: session, req: req, scan: scan, facts: facts, commands: newCommandBuilder(session)}
}

// advise returns the next steps. There are none if a flag has named the broker or its management API, because a command
// would have to repeat that URL, which may have a password.
func (a advisor) advise(ctx context.Context, summaries []queuesession.Summary, groups []listedGroup) nextSteps {
	mayBeStuck := a.scan.hasNoFailures() && !a.req.isFiltered() && len(summaries) > 0
	if a.session.Runtime.BrokerURL != "" || a.session.Flags.Management.URL != "" {
		if mayBeStuck {
			return nextSteps{note: ifStuck + ", holdfast queue looks for the cause"}
		}
		return nextSteps{}
	}
	var steps []nextStep
	if len(groups) > 0 {
		// Advise on the largest group that can be replayed, or else on the largest.
		g := groups[0]
		if i := slices.IndexFunc(groups, listedGroup.isReplayable); i >= 0 {
			g = groups[i]
		}
		steps = append(steps, suggestion("see one", a.showCommand(g.first)))
		// A suggested replay would lack such a filter, and take too much.
		if !a.req.hasFilterOtherThanGroup() && !areAllPlanned(a.session, a.scan) {
			// This may withdraw --allow-side-effects, from the replay and the later steps. It changes only a's copy.
			a.commands.allowsSideEffects = a.replayAllowsSideEffects(g)
			steps = append(steps, a.newReplayAdvisor().advise(ctx, g, groups)...)
		}
	}
	if mayBeStuck {
		for _, s := range firstFew(summaries) {
			steps = append(steps, suggestion(ifStuck, a.commands.withNamespace("queue", s.Queue)))
		}
	}
	if !a.req.isFiltered() {
		steps = append(steps, a.retrySteps()...)
	}
	return nextSteps{steps: steps}
}

// replayAllowsSideEffects reports whether the suggested replay of g gets --allow-side-effects, with which the user
// consents to reads that count towards a delivery limit.
//
// Usually the replay gets the flag if parked had that consent. But a replay that names no queue scans all of them, and
// would spend deliveries everywhere. It gets the flag only if parked needed the consent for a queue with messages of g.
func (a advisor) replayAllowsSideEffects(g listedGroup) bool {
	replaySearchesAll := g.isReplayable() && a.req.searchesAll() && !a.req.isShared
	if !a.commands.allowsSideEffects || !replaySearchesAll {
		return a.commands.allowsSideEffects
	}
	return slices.ContainsFunc(sortedKeys(g.foundIn), func(queue string) bool { return a.session.Reader.ReadWithSideEffects[queue] })
}

func (a advisor) newReplayAdvisor() replayAdvisor {
	isStored := func(queue string) bool { return a.session.Broker.StoredPlace(queue) != nil }
	return replayAdvisor{
		req: a.req, scan: a.scan, archives: a.facts.archives, commands: a.commands, owners: a.session.Queues,
		needsWhy: !a.session.Runtime.StdinTerminal && slices.ContainsFunc(a.facts.failureQueues(), isStored),
	}
}

// showCommand returns the holdfast show for e.
func (a advisor) showCommand(e triage.Entry) string {
	id, _ := newIDChooser(a.req, a.scan, a.facts).of(e) // A command to paste gets the whole id.
	source := cmp.Or(e.OriginQueue, e.Queue)            // If the source is unknown, any queue's name will do.
	parkedQueue, _ := a.session.Driver.ParkedPlace(source)
	if e.Queue == parkedQueue {
		if a.req.isShared { // Without that flag, show would look in the source's own parked queue.
			return a.commands.withAllFlags("show --shared", source, id)
		}
		return a.commands.withAllFlags("show", source, id)
	}
	needsFrom := a.req.namesFailureQueue || queuesession.IsPosition(id) // A position, such as #1, is within one queue.
	if !needsFrom && a.showSearches(source, e.Queue) {
		return a.commands.withAllFlags("show", source, id)
	}
	return a.commands.withAllFlags("show --from "+textfmt.ShellWord(e.Queue), source, id)
}

// showSearches reports whether holdfast show is sure to search failureQueue without --from, given only the name of
// source. It looks in the source's main failure queue, and in its hold queue. But it skips the hold queue if reading
// that has side effects.
func (a advisor) showSearches(source, failureQueue string) bool {
	if a.commands.allowsSideEffects || !slices.Contains(a.req.sources, source) {
		return false
	}
	return failureQueue == a.session.Driver.HoldPlace(source) || failureQueue == a.session.Queues.PlaceOf(source).Queue
}

// longRetry is a delay for which nobody wants to wait once the cause is gone.
const longRetry = 5 * time.Minute

// retrySteps returns the commands that end the wait of messages that are in a delay queue, or that their handler has
// postponed. Those have not failed for good, so a replay of their source leaves them alone.
func (a advisor) retrySteps() (steps []nextStep) {
	purpose := "retry now"
	if kept := a.facts.keptByInbox; kept != nil {
		forInbox, _ := advice.ForInbox(kept.Error)
		steps = append(steps, suggestion("see one", a.showCommand(*kept)), remark(forInbox.Do+". "+forInbox.Because))
		purpose = "then retry now"
	}
	for _, source := range firstFew(sortedKeys(a.scan.postponed)) {
		steps = append(steps, suggestion(purpose, a.commands.withConsent("resume", source)))
	}
	longWaits := slices.DeleteFunc(slices.Clone(a.scan.retries.waiting), func(q queues.FailureQueue) bool {
		return delayOf(q.Name) < longRetry || q.OnlySource() == "" // "" if its work queue is unknown, or one of several
	})
	for i, q := range firstFew(longWaits) {
		from := " --from " + textfmt.ShellWord(q.Name)
		if i == 0 && a.scan.listed == 0 {
			steps = append(steps, suggestion("see why", a.commands.withAllFlags("parked"+from, q.Sources...)))
		}
		steps = append(steps, suggestion("skip the wait of "+textfmt.Age(delayOf(q.Name)), a.commands.withAllFlags("replay"+from, q.Sources...)))
	}
	return steps
}
