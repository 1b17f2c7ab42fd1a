package movecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/plancmd"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// replayJob is one replay on a broker. It counts the messages in all their places, asks once, and then sends what it has
// counted. The text has one result, and JSON has one for each place.
type replayJob struct {
	*cmdutil.Runtime
	flags   *replayFlags
	broker  app.Broker
	options triage.ReplayOptions
	checker *moves.Checker
	watcher *replayWatcher
	preview *preview
	stored  *storedPart // nil unless a failure store takes some of the places

	parts    []*replayPart
	expected map[string]int // copies, by destination
	targets  targetCounts   // of the messages that were read
	stopped  []string       // destinations that the checker has closed on the way
}

// run replays from each place that has selected messages.
func (f *replayFlags) run(ctx context.Context, r *cmdutil.Runtime, b app.Broker, sources []string, o triage.ReplayOptions, stored *storedPart) error {
	if f.dryRun {
		f.wait = 0
	}
	checker, err := f.newChecker(r, b, o)
	if err != nil {
		return err
	}
	watcher, err := watchReplay(ctx, r, b, &f.location, &o, f.wait)
	if err != nil {
		return err
	}
	j := &replayJob{
		Runtime: r, flags: f, broker: b, options: o, checker: checker, watcher: watcher, stored: stored,
		preview: newPreview(r, o.Select, true), expected: map[string]int{}, targets: targetCounts{},
	}
	err = j.count(ctx, sources)
	j.describe()
	if !f.dryRun {
		err = errors.Join(err, j.confirmAndSend(ctx))
	}
	err = j.report(ctx, sources, err)
	return watcher.waitAndReport(ctx, b, o.ID, err)
}

// count finds the parts of the replay. An error in one queue does not keep it from the next.
func (j *replayJob) count(ctx context.Context, sources []string) error {
	defer j.checker.BeginCount()()
	targets, err := j.flags.location.ReplayTargets(ctx, j.Runtime, j.broker, j.checker, sources, j.options)
	for _, at := range targets {
		if j.isFull() {
			break
		}
		if ctx.Err() != nil { // the queue before may have ended without an error
			err = errors.Join(err, cmdutil.Incomplete("stopped before "+at.Queue))
			continue
		}
		err = errors.Join(err, j.countPlace(ctx, at))
	}
	if j.stored != nil {
		return err
	}
	return errors.Join(err, j.countHolds(ctx, err != nil))
}

// counted is how many messages the parts that were read will send.
func (j *replayJob) counted() (n int) {
	for _, p := range j.parts {
		if p.wasRead && p.isReady {
			n += p.goal
		}
	}
	return n
}

// isFull reports whether --limit is reached. A part that was not read may send fewer than it has, so it does not count.
func (j *replayJob) isFull() bool { return j.options.Limit > 0 && j.counted() >= j.options.Limit }

// ready returns the parts that may be sent, and how many messages that is at most.
func (j *replayJob) ready() (parts []*replayPart, goal int) {
	for _, p := range j.parts {
		if p.isReady {
			parts = append(parts, p)
			goal += p.goal
		}
	}
	return parts, queuesession.CapAtLimit(goal, j.options.Limit)
}

// describe prints what the replay would send, and what it leaves.
func (j *replayJob) describe() {
	parts, goal := j.ready()
	if j.options.Route == triage.RouteOrigin && len(parts) > 0 {
		j.Warnf("--to origin: every subscriber of those exchanges gets the messages again, not only this queue. " +
			"This queue gets them only if it is bound with the keys below")
	}
	j.preview.print(j.flags.dryRun)
	if names := j.foundDeadLetterQueues(); len(names) > 0 {
		j.Notef("this takes the dead letters in %s", render.Printable(strings.Join(names, ", ")))
	}
	if goal > 0 && !j.goesOnlyToNamedQueue() {
		j.preview.printLines(j.flags.dryRun, j.targets.lines())
	}
	if j.isForAPerson() && j.checker.Change == nil {
		j.preview.printFirstBody(j.flags.dryRun)
	}
	j.preview.warnOfWrappers()
	j.describeRefusals(goal)
}

// describeRefusals comes before the question. A script gets each refusal at once anyway.
func (j *replayJob) describeRefusals(goal int) {
	if n := j.preview.malformed; n > 0 && j.isForAPerson() {
		j.Notef("this leaves %s: if the fix covers those too, add --malformed", textfmt.Count(n, "malformed message"))
	}
	if n := j.preview.refused; n > 0 && goal > 0 && j.asks() && !j.flags.dryRun {
		j.Notef("this refuses %s. The first: %s", textfmt.Count(n, "message"), render.Printable(cmdutil.WordRefusals(j.preview.firstRefusal)))
	}
}

// foundDeadLetterQueues returns those that lose messages, although the user has not named them.
func (j *replayJob) foundDeadLetterQueues() (names []string) {
	for _, p := range j.parts {
		isDead := p.hold == nil && j.flags.location.Describe(p.from).Role == queues.RoleDead
		if p.isReady && p.goal > 0 && isDead && !slices.Contains(j.Args, p.from) {
			names = append(names, p.from)
		}
	}
	return names
}

// asks reports whether a person gets the question, or would without --dry-run.
func (j *replayJob) asks() bool { return j.StdinTerminal && !j.Yes }

// isForAPerson is false for a script, whose log should get no bodies.
func (j *replayJob) isForAPerson() bool { return j.asks() || j.flags.dryRun }

func (j *replayJob) destinations() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(j.expected)), func(queue string) bool { return j.expected[queue] == 0 })
}

func (j *replayJob) goesOnlyToNamedQueue() bool {
	to := j.destinations()
	return j.options.Route == triage.RouteQueue && len(to) == 1 && slices.Contains(j.Args, to[0])
}

func (j *replayJob) isBesidePlan() bool { return j.stored != nil && j.stored.start != nil }

func (j *replayJob) confirm(ctx context.Context) error {
	parts, goal := j.ready()
	isEstimate := slices.ContainsFunc(parts, func(p *replayPart) bool { return p.isEstimate })
	if j.isBesidePlan() {
		return j.stored.start(plancmd.Rest{Messages: goal, IsEstimate: isEstimate, Queues: j.destinations()})
	}
	where := "their queues"
	if to := j.destinations(); j.options.Route == triage.RouteOrigin {
		where = "the exchanges they came from"
	} else if len(to) == 1 {
		where = to[0]
	}
	switch {
	case isEstimate:
		return j.Confirm(ctx, "Replay about %s to %s?", textfmt.Count(goal, "message"), where)
	case goal == 0:
		return nil
	}
	return j.Confirm(ctx, "Replay %s to %s?", textfmt.Count(goal, "message"), where)
}

func (j *replayJob) confirmAndSend(ctx context.Context) (err error) {
	parts, _ := j.ready()
	if err := j.confirm(ctx); err != nil {
		return err
	}
	j.checker.TakeOtherQueues() // the count has met them, too
	for _, p := range parts {
		done := j.total()
		tried := done.Moved + done.Failed
		hasTrouble := err != nil && (done.Refused == 0 || done.Failed > 0)
		switch {
		case j.options.Limit > 0 && tried >= j.options.Limit:
		case p.hold != nil && (hasTrouble || ctx.Err() != nil || j.isStopped(p)):
			j.leaveHeld(*p.hold)
		case ctx.Err() != nil, j.isStopped(p):
			err = errors.Join(err, cmdutil.Incomplete("stopped before "+p.from))
		default:
			p.options.Limit = max(j.options.Limit-tried, 0)
			err = errors.Join(err, j.send(ctx, p, len(parts) > 1))
		}
	}
	return err
}

func (j *replayJob) isStopped(p *replayPart) bool {
	return slices.ContainsFunc(p.destinations, func(queue string) bool { return slices.Contains(j.stopped, queue) })
}

// send replays one part. The checker watches one queue at a time for copies that fail again, so it checks anew among several.
func (j *replayJob) send(ctx context.Context, p *replayPart, amongSeveral bool) (err error) {
	j.checker.Move.Ours = p.isOurs
	p.goal = queuesession.CapAtLimit(p.goal, p.options.Limit)
	if amongSeveral {
		err = p.expect(ctx, nil)
	}
	if err == nil && p.hold != nil {
		err = j.sendHeld(ctx, p)
	} else if err == nil {
		err = p.send(ctx)
	}
	if _, isRefused := errors.AsType[*moves.RefusedError](err); isRefused {
		j.stopped = append(j.stopped, p.destinations...)
	}
	p.copiesIn = j.checker.TakeOtherQueues()
	return p.ensureJSONResult(err)
}

// total adds up the parts that have ended.
func (j *replayJob) total() (all triage.Outcome) {
	for _, p := range j.parts {
		all.Add(p.outcome)
	}
	return all
}

// report prints the result, and returns the command's error. err is that of the parts.
func (j *replayJob) report(ctx context.Context, sources []string, err error) error {
	all := j.total()
	j.explainResult(ctx, all)
	if j.flags.dryRun && j.stored != nil && !j.JSON() { // its one result line is for the plan, too
		all.Moved += j.stored.messages
		all.Total += j.stored.messages
	}
	err = errors.Join(err, j.printResult(all, err))
	moved := all.Moved
	if j.flags.dryRun {
		moved = 0
	}
	err = warnOfLimit(err, j.options.Limit, moved)
	if j.isBesidePlan() { // the plan may have the ids that were not found here
		err = cmp.Or(err, j.flags.location.Coverage.CheckComplete())
	} else if err == nil { // what becomes of the others must not hide a missing one
		err = j.flags.checkNoneIsMissed(j.options, all)
	}
	if j.watcher.Following == nil && moved > 0 && !j.JSON() && j.BrokerURL == "" {
		j.Notef("to see any that fail again:   %s", j.flags.followUpCommand(ctx, j.broker, j.Runtime, j.options.ID, sources))
	}
	return err
}

func (j *replayJob) explainResult(ctx context.Context, all triage.Outcome) {
	for _, p := range j.parts {
		if !p.isFurther && p.hold == nil {
			j.flags.location.NoteSkipped(j.Runtime, p.from, p.outcome)
		}
		if all.Moved+all.Refused+all.Failed == 0 {
			warnUnmatched(j.Runtime, p.from, j.options.Select, p.outcome)
		}
		j.flags.adviseOnCopies(ctx, j.broker, p)
	}
}

// printResult prints nothing in text if the replay has ended before it began.
func (j *replayJob) printResult(all triage.Outcome, err error) error {
	summary := &moveRun{Runtime: j.Runtime, pastVerb: "replayed", replayID: j.options.ID}
	switch {
	case j.JSON() && len(j.parts) == 0:
		return summary.printOutcome(all, err)
	case j.JSON():
		return j.printMissingResults(err)
	case !slices.ContainsFunc(j.parts, func(p *replayPart) bool { return p.resultPrinted }):
		return nil
	case j.flags.dryRun:
		_, err = fmt.Fprintf(j.Stdout, "dry run: would replay %d of %d%s\n", all.Moved, all.Total, keptReasons(all))
		return err
	}
	return summary.printOutcome(all, err)
}

// printMissingResults is for the places that were counted, but not sent because of err. Scripts always get a result.
func (j *replayJob) printMissingResults(err error) (unprinted error) {
	for _, p := range j.parts {
		if !p.resultPrinted && err != nil {
			unprinted = errors.Join(unprinted, p.printOutcome(p.outcome, err))
		}
	}
	return unprinted
}

// see adds a message that will be sent to the preview.
func (j *replayJob) see(m *broker.Stored, to string) {
	j.preview.add(m)
	j.preview.addCopy(m)
	if j.options.Route == triage.RouteOrigin {
		j.targets.add(m)
	} else {
		j.targets[broker.Target{Key: to}]++
	}
}
