package movecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/plancmd"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/secretnames"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// replayJob is one replay on a broker. [brokerReplay.run] calls its steps. A source may have failed messages in several
// queues, so the job has one [replayPart] for each. The text output has one result for all, and JSON has one for each
// part.
type replayJob struct {
	*cmdutil.Runtime
	session *queuesession.Session
	flags   *replayFlags
	options triage.ReplayOptions
	search  *queueSearch
	checker *moves.Checker
	watcher *replayWatcher
	preview *preview
	planned *plannedPart // nil unless a failure store drains some of the queues

	parts               []*replayPart
	copiesByQueue       map[string]int // how many copies each destination queue will get
	previewTargets      targetCounts   // where the copies go, for the preview
	refusedDestinations []string       // the destinations to which the checker allows no more copies
}

// plannedPart is the part of a replay that a plan of the failure store sends. That plan also has the held messages.
type plannedPart struct {
	messages int

	// askAndStart asks the one question for both parts, and starts the plan. It is nil in a dry run, and if there is no
	// plan because no stored message is selected.
	askAndStart func(plancmd.Rest) error

	secrets sensitive.Rule // the store's rule for messages that are never sent again, which then holds on the broker too
}

func newReplayJob(ctx context.Context, session *queuesession.Session, f *replayFlags, options triage.ReplayOptions, planned *plannedPart) (*replayJob, error) {
	if planned != nil {
		secrets, err := sensitive.Parse(session.Broker.Store.Snapshot.Policy.SensitiveKeys)
		if err != nil {
			return nil, fmt.Errorf("the store's sensitive_keys: %w", err)
		}
		planned.secrets = secretnames.Widen(ctx, secrets, session.Driver) // to the other spellings of each queue
		// 0 means no limit. A real limit does not fall to 0, because a plan that uses it up does not call for the rest.
		options.Limit = max(options.Limit-planned.messages, 0)
	}
	checker, err := newReplayChecker(session, f, options)
	if err != nil {
		return nil, err
	}
	wait := f.wait
	if f.dryRun {
		wait = 0
	}
	watcher, err := watchReplay(ctx, session, &options, wait)
	if err != nil {
		return nil, err
	}
	style := previewStyle{showsGroups: true, isResult: f.dryRun}
	return &replayJob{
		Runtime: session.Runtime, session: session, flags: f, options: options, planned: planned,
		search: searchOnBroker(session), checker: checker, watcher: watcher,
		preview: newPreview(session.Runtime, options.Select, style), copiesByQueue: map[string]int{}, previewTargets: targetCounts{},
	}, nil
}

// newReplayChecker returns the checker that may refuse each message, and the replay as a whole.
func newReplayChecker(session *queuesession.Session, f *replayFlags, options triage.ReplayOptions) (*moves.Checker, error) {
	changes, err := f.changes.Parse()
	if err != nil {
		return nil, err
	}
	r := session.Runtime
	config := moves.Config{
		Move:       queues.Move{Kind: queues.Replay, Paced: options.Rate > 0, Expires: options.Expiration != triage.ExpirationDrop},
		Redirected: options.Force, ToOrigin: options.Route == triage.RouteOrigin, DryRun: f.dryRun,
	}
	if len(changes) > 0 || len(f.removeHeaders) > 0 {
		config.SaveOriginal = newBackup(r)
	}
	if len(changes) > 0 {
		editor := &replayEditor{r: r, changes: changes, author: r.AuditAction("").By, shown: map[int]bool{}}
		config.Change = editor.change
	}
	return r.NewCopyChecker(session.Driver, &f.where.Management, refusingLiveWork(session, config), f.acceptRisks)
}

// count finds the parts of the replay, and how many messages each will send. An error in one queue does not keep it
// from the next.
func (j *replayJob) count(ctx context.Context) error {
	endCount := j.checker.BeginCount()
	defer endCount()
	targets, err := j.search.replayTargets(ctx, j.options)

	// Before the checker judges the first queue, it must know what the search has seen in all of them: the queues from
	// which it may remove duplicates, and the sources whose messages --to-queue would mix.
	for _, queue := range j.search.duplicates.Queues() {
		const mayHaveSideEffects = true // The search has already read this queue.
		j.checker.Selected(queue, mayHaveSideEffects)
	}
	for _, target := range targets {
		for _, source := range target.Sources {
			j.checker.AddOrigin(ctx, j.options.Queue, source)
		}
	}

	for _, target := range targets {
		if j.hasReachedLimit() {
			break
		}
		if ctx.Err() != nil { // The user has interrupted, perhaps between two counts, so that neither has failed.
			err = errors.Join(err, cmdutil.Incomplete("stopped before "+target.Queue))
			continue
		}
		err = errors.Join(err, j.countQueue(ctx, target))
	}
	if j.planned != nil { // The plan has the held messages.
		return err
	}
	hasFailed := err != nil
	return errors.Join(err, j.countHolds(ctx, hasFailed))
}

// exactlyCounted returns how many messages the scanned parts will send. A part that goes by its queue's depth knows
// only an upper bound, and is left out.
func (j *replayJob) exactlyCounted() (n int) {
	for _, p := range j.parts {
		if p.wasRead && p.isReady {
			n += p.goal
		}
	}
	return n
}

// hasReachedLimit reports whether the parts so far are sure to reach --limit, so that no further queue needs counting.
func (j *replayJob) hasReachedLimit() bool {
	return j.options.Limit > 0 && j.exactlyCounted() >= j.options.Limit
}

// readyParts returns the parts that may be sent, and how many messages that is at most.
func (j *replayJob) readyParts() (parts []*replayPart, goal int) {
	for _, p := range j.parts {
		if p.isReady {
			parts = append(parts, p)
			goal += p.goal
		}
	}
	return parts, queuesession.CapAtLimit(goal, j.options.Limit)
}

// canAskPerson reports whether a person gets the question, or would without --dry-run.
func (j *replayJob) canAskPerson() bool { return queuesession.CanAsk(j.Runtime) }

// destinations returns the queues that will get at least one copy, sorted.
func (j *replayJob) destinations() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(j.copiesByQueue)), func(queue string) bool { return j.copiesByQueue[queue] == 0 })
}

func (j *replayJob) sharesQuestionWithPlan() bool {
	return j.planned != nil && j.planned.askAndStart != nil
}

// confirm asks the one question for all parts.
func (j *replayJob) confirm(ctx context.Context) error {
	parts, goal := j.readyParts()
	isEstimate := slices.ContainsFunc(parts, func(p *replayPart) bool { return p.isEstimate })
	if j.sharesQuestionWithPlan() {
		return j.planned.askAndStart(plancmd.Rest{Messages: goal, IsEstimate: isEstimate, Queues: j.destinations()})
	}
	where := cmp.Or(cmdutil.ListQueues(j.destinations()), "their queues")
	if j.options.Route == triage.RouteOrigin {
		where = "the exchanges they came from"
	}
	where += cmdutil.RatePhrase(j.options.Rate)
	switch {
	case isEstimate:
		return j.Confirm(ctx, "Replay about %s to %s?", textfmt.Count(goal, "message"), where)
	case goal == 0:
		return nil
	}
	return j.Confirm(ctx, "Replay %s to %s?", textfmt.Count(goal, "message"), where)
}

// sendAll sends the parts in turn. A part that fails does not stop the next, unless the checker has refused their
// destination. After a failure, held messages stay: they return by themselves anyway.
func (j *replayJob) sendAll(ctx context.Context) (err error) {
	parts, _ := j.readyParts()
	j.checker.TakeOtherQueues() // Forget the queues with duplicates that the count has met. Each part finds its own.
	for _, p := range parts {
		done := j.total()
		tried := done.Moved + done.Failed
		if j.options.Limit > 0 && tried >= j.options.Limit {
			break
		}
		hasOnlyRefusals := done.Refused != 0 && done.Failed == 0
		hasFailed := err != nil && !hasOnlyRefusals // A refused message causes an error too, but is no failure.
		mustStop := ctx.Err() != nil || j.hasRefusedDestination(p)
		switch {
		case p.hold != nil && (hasFailed || mustStop):
			j.leaveHeld(*p.hold)
		case mustStop:
			err = errors.Join(err, cmdutil.Incomplete("stopped before "+p.from))
		default:
			p.options.Limit = max(j.options.Limit-tried, 0)
			isAmongSeveral := len(parts) > 1
			err = errors.Join(err, j.send(ctx, p, isAmongSeveral))
		}
	}
	return err
}

func (j *replayJob) hasRefusedDestination(p *replayPart) bool {
	return slices.ContainsFunc(p.destinations, func(queue string) bool { return slices.Contains(j.refusedDestinations, queue) })
}

// send replays one part. The checker watches one queue at a time for copies that fail again, so if there are several
// parts, each one starts that check anew.
func (j *replayJob) send(ctx context.Context, p *replayPart, amongSeveral bool) (err error) {
	j.checker.Move.Ours = p.isHoldfastQueue // Ours says that the destination's service uses Holdfast.
	p.goal = queuesession.CapAtLimit(p.goal, p.options.Limit)
	if amongSeveral {
		err = p.checkCopiesFit(ctx, nil)
	}
	if err == nil && p.hold != nil {
		err = j.sendHeld(ctx, p)
	} else if err == nil {
		err = p.send(ctx)
	}
	if _, isRefused := errors.AsType[*moves.RefusedError](err); isRefused {
		j.refusedDestinations = append(j.refusedDestinations, p.destinations...)
	}
	p.duplicatesIn = j.checker.TakeOtherQueues()
	return p.ensureJSONResult(err)
}

// total adds up the parts that have ended.
func (j *replayJob) total() (all triage.Outcome) {
	for _, p := range j.parts {
		all.Add(p.outcome)
	}
	return all
}

// addToPreview adds a message that will be sent to the preview. to is its destination queue.
func (j *replayJob) addToPreview(m *broker.Stored, to string) {
	j.preview.add(m)
	j.preview.addBodyOfCopy(m)
	if j.options.Route == triage.RouteOrigin {
		j.previewTargets.add(m)
	} else {
		j.previewTargets[broker.Target{Key: to}]++
	}
}
