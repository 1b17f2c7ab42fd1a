package movecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/plancmd"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storebackend"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

type replayFlags struct {
	location       queuesession.Location
	selector       queuesession.Selector
	to             string
	toQueue        string
	rate           float64
	refuseKeys     []string
	removeHeaders  []string
	acceptRisks    []string
	acceptOrigin   bool
	malformed      bool
	retryPermitted bool
	expiration     string
	wait           time.Duration
	dryRun         bool
	changes        cmdutil.PatchFlags
	schedule       storebackend.Schedule

	takesHeld bool // held messages follow the parked ones
}

// NewReplay returns the command holdfast replay.
func NewReplay(r *cmdutil.Runtime) *cobra.Command {
	var f replayFlags
	f.location.InfersGroup = true
	f.location.NamesHeld = true
	cmd := &cobra.Command{
		Use:   "replay Q…",
		Short: "Copy parked messages back to their queue, and remove each one once its copy is safe",
		Long: "Replay copies parked messages back to their queue. It removes each one only after the broker has\n" +
			"confirmed its copy and routed it. It includes the messages that were held after their last attempt.\n\n" +
			"You can stop it at any point, even with kill -9: each message\n" +
			"is in its old queue, in its new queue, or in both, and then the copy carries the replay's id. Run\n" +
			"it again to continue.\n\n" +
			"A replayed message starts afresh: the copy has none of the failure's counts.",
		Example: "  holdfast replay orders --dry-run\n  holdfast replay orders --reason exhausted --rate 50\n  holdfast replay orders --from orders.dlq --refuse-keys 'invite.*'\n  holdfast replay --group 5b0c8f2a91de --limit 1\n" +
			"  holdfast replay group:5b0c --set body.currency=EUR --why 'wrong currency'\n  holdfast replay group:77aa --keep-trying --why 'the bank is down'",
		Args: queuesession.QueuesOrGroup,
		RunE: func(cmd *cobra.Command, queues []string) error {
			o, err := f.options(queues)
			if err != nil {
				return err
			}
			defer dlqformat.Use(dlqformat.Custom{Remove: f.removeHeaders})()
			return f.location.WithQueues(cmd.Context(), r, &queues, func(b app.Broker) error {
				o.Named = queues
				o.Queue = broker.QueueName(cmd.Context(), b, o.Queue)
				if done, err := f.runInStore(cmd.Context(), r, b, queues, o); done {
					return err
				} else if err != nil {
					return (&moveRun{Runtime: r, pastVerb: "replayed", replayID: o.ID}).ensureJSONResult(err)
				}
				if f.schedule.Unattended() {
					return cmdutil.Usagef("nothing was done: --keep-trying and --after-release need holdfast serve, and these messages are not in its failure store")
				}
				return f.run(cmd.Context(), r, b, queues, o)
			})
		},
	}
	f.location.AddWithDiscovery(cmd)
	f.selector.Add(cmd, 0, "replay at most `N` messages")
	flags := cmd.Flags()
	flags.StringVar(&f.to, "to", string(triage.RouteQueue), "queue: to Q with the original key, and to no other queue unless the preview says so; origin: to the exchange of the first publication, where every other subscriber gets the message again, too")
	flags.StringVar(&f.toQueue, "to-queue", "", cmdutil.HelpToQueue)
	flags.Float64Var(&f.rate, "rate", 0, "replay at most `N` messages a second; 0 is no limit")
	flags.StringArrayVar(&f.refuseKeys, "refuse-keys", nil, cmdutil.HelpRefuseKeys)
	flags.StringArrayVar(&f.removeHeaders, "remove-header", nil, "leave the header with this `NAME` out of every copy (repeatable)")
	flags.BoolVar(&f.acceptOrigin, "accept-origin", false, cmdutil.HelpAcceptOrigin)
	flags.BoolVar(&f.malformed, "malformed", false, cmdutil.HelpMalformed)
	flags.StringVar(&f.expiration, "expiration", string(triage.ExpirationDrop), cmdutil.HelpExpiration)
	cmdutil.AddRetryPermitted(cmd, &f.retryPermitted)
	cmdutil.AddAcceptRisk(cmd, &f.acceptRisks)
	addWait(cmd, &f.wait)
	f.changes.Add(cmd)
	plancmd.AddScheduleFlags(cmd, &f.schedule)
	cmd.MarkFlagsMutuallyExclusive("after-release", "wait")
	flags.BoolVar(&f.dryRun, "dry-run", false, "count and list the messages, and change nothing")
	f.selector.TakeFilters(r, cmd, &f.location, func(ctx context.Context, d *storesession.Session, selected failures.Filter) error {
		flags := f
		flags.selector = queuesession.Selector{} // it is checked already
		if _, err := flags.options(nil); err != nil {
			return err
		}
		return f.moveRequest(nil).RunOnStore(ctx, d, selected)
	})
	return cmd
}

func (f *replayFlags) moveRequest(queues []string) queuesession.MoveRequest {
	w := queuesession.MoveRequest{Queues: queues, Selector: f.selector, NamedQueuesOnly: len(queues) > 0 && f.toQueue == ""}
	w.Action = plancmd.Action{Why: f.location.Why, DryRun: f.dryRun, Wait: f.wait, Schedule: f.schedule, Management: f.location.Management, Request: failures.Request{
		Queue: f.toQueue, RefuseKeys: f.refuseKeys, AcceptOrigin: f.acceptOrigin, Malformed: f.malformed, Expiration: triage.Expiration(f.expiration),
		RetryPermitted: f.retryPermitted, Kind: failures.Replay, Rate: f.rate, AcceptRisks: f.acceptRisks, Changes: f.changes,
	}}
	w.ConfirmsOrigins = f.confirmsOrigins(queues)
	w.PlanArgs = slices.Concat(cmdutil.FlagArgs("rate", render.UnlessZero("", f.rate)), cmdutil.ReplayFlagArgs(w.Action.Request), f.changes.Args())
	if f.to == string(triage.RouteOrigin) {
		w.NoPlanReason = "a plan sends to queues only: leave out --to origin, or use holdfast store give-back first"
	}
	if len(f.removeHeaders) > 0 {
		w.NoPlanReason = "a plan has no --remove-header: give --remove header.NAME, or name the header under headers.remove in the file of serve"
	}
	return w
}

// confirmsOrigins reports whether the messages alone choose their queues.
func (f *replayFlags) confirmsOrigins(named []string) bool {
	return len(named) == 0 && f.toQueue == "" && !f.acceptOrigin && f.to == string(triage.RouteQueue)
}

// followUpCommand returns the command that lists the copies that failed again. Their queue depends on
// the consumer: Holdfast's parks them, whatever queue they were replayed from.
func (f *replayFlags) followUpCommand(ctx context.Context, b app.Broker, r *cmdutil.Runtime, id string, queues []string) string {
	verb := "parked --replay-id " + id
	if f.toQueue != "" {
		queues = []string{f.toQueue}
	}
	own := queuesession.Location{Shared: f.location.Shared}
	for _, q := range queues {
		if _, err := broker.DescribeQueue(ctx, b, own.QueueFor(b, q).Queue); err == nil {
			continue
		}
		if f.toQueue != "" {
			return queuesession.SuggestedCommand(r, verb, &own) // wherever that is
		}
		return queuesession.SuggestedCommand(r, verb, &f.location, queues...)
	}
	return queuesession.SuggestedCommand(r, verb, &own, queues...)
}

// run replays from each queue that has selected messages.
func (f *replayFlags) run(ctx context.Context, r *cmdutil.Runtime, b app.Broker, queues []string, o triage.ReplayOptions) error {
	if f.dryRun {
		f.wait = 0
	}
	gate, err := f.newGate(r, b, o)
	if err != nil {
		return err
	}
	proof, err := watchReplay(ctx, r, b, &f.location.Management, &o, f.wait)
	if err != nil {
		return err
	}
	holds := f.findHeld(ctx, r, gate, o)
	var all triage.Outcome
	runs := 0
	err = f.location.ForEachTarget(ctx, r, b, gate, queues, o, func(at queuesession.Target, limit int) (triage.Outcome, error) {
		o := o
		o.Limit = limit
		outcome, err := f.replayQueue(ctx, r, b, gate, at, o, proof)
		all.Add(outcome)
		runs++
		return outcome, err
	})
	held, err := f.replayHolds(ctx, b, holds, func(from string) *replayRun { return f.newRun(r, gate, from, o) }, all, err)
	all.Add(held)
	err = warnOfLimit(err, o.Limit, f.moved(all))
	if runs+held.Total == 0 {
		err = (&moveRun{Runtime: r, pastVerb: "replayed", replayID: o.ID}).ensureJSONResult(err)
	}
	if err == nil { // what becomes of the others must not hide a missing one
		err = f.checkNoneIsMissed(o, all)
	}
	for _, h := range holds {
		proof.addParked(b, h.Source)
	}
	if proof.Following == nil && f.moved(all) > 0 && !r.JSON() && r.BrokerURL == "" {
		r.Notef("next, to see what fails again (with --wait, replay tells what became of each message):")
		r.Notef("  %s", f.followUpCommand(ctx, b, r, o.ID, queues))
	}
	return proof.waitAndReport(ctx, b, o.ID, err)
}

func (f *replayFlags) checkNoneIsMissed(o triage.ReplayOptions, all triage.Outcome) (err error) {
	if !f.dryRun {
		err = f.location.CheckComplete()
	}
	if err == nil && len(o.Select.IDs) > 0 && all.Moved+all.Refused+all.Failed == 0 {
		err = f.selector.NotFound(o.Select.IDs)
	}
	if err == nil {
		err = f.selector.CheckAllFound()
	}
	return err
}

func (f *replayFlags) newGate(r *cmdutil.Runtime, b app.Broker, o triage.ReplayOptions) (*moves.Gate, error) {
	changes, err := f.changes.Parse()
	if err != nil {
		return nil, err
	}
	config := moves.Config{
		Move:       queues.Move{Kind: queues.Replay, Paced: o.Rate > 0, Expires: o.Expiration != triage.ExpirationDrop},
		Redirected: o.Force, ToOrigin: o.Route == triage.RouteOrigin, DryRun: f.dryRun,
	}
	if len(changes) > 0 {
		config.Change = (&replayEditor{r: r, changes: changes, author: r.AuditAction("").By, shown: map[int]bool{}}).change
	}
	return r.NewCopyGate(b, &f.location.Management, f.location.WithSources(config), f.acceptRisks)
}

// moved is how many messages have really left: a dry run counts those that would.
func (f *replayFlags) moved(o triage.Outcome) int {
	if f.dryRun {
		return 0
	}
	return o.Moved
}

func (f *replayFlags) newRun(r *cmdutil.Runtime, gate *moves.Gate, from string, o triage.ReplayOptions) *replayRun {
	return &replayRun{moveRun: moveRun{Runtime: r, pastVerb: "replayed", from: from}, options: o, dryRun: f.dryRun, targets: targetCounts{}, gate: gate, counts: map[string]int{}}
}

// replayQueue replays from one queue.
func (f *replayFlags) replayQueue(ctx context.Context, r *cmdutil.Runtime, b app.Broker, gate *moves.Gate, at queuesession.Target, o triage.ReplayOptions, proof *replayWatcher) (triage.Outcome, error) {
	run := f.newRun(r, gate, at.Queue, o)
	run.heldFollow = f.takesHeld
	run.fansOut = o.Route == triage.RouteOrigin
	err := run.resolveDestinations(ctx, b, at)
	if f.confirmsOrigins(o.Named) {
		run.options.Named = f.location.ConfirmOrigins(ctx, r, at.Queue, run.destinations, f.dryRun)
	}
	for _, to := range run.destinations {
		proof.addQueues(b, at.Place, to)
		parked, _ := b.ParkedPlace(to)
		gate.Move.Ours = parked == at.Queue
	}
	proof.acceptCharge = f.location.AcceptCharge
	if len(run.destinations) > 0 {
		err = errors.Join(err, run.run(ctx, b, &f.location))
	}
	if !f.takesHeld {
		warnUnmatched(r, at.Queue, o.Select, run.outcome)
	}
	f.adviseOnCopies(ctx, b, run)
	err = run.ensureJSONResult(err)
	return run.outcome, err
}

func (f *replayFlags) options(queues []string) (triage.ReplayOptions, error) {
	o := triage.ReplayOptions{Route: triage.Route(f.to), Named: queues, Malformed: f.malformed || len(f.changes) > 0, AcceptOrigin: f.acceptOrigin, Expiration: triage.Expiration(f.expiration), ID: triage.NewReplayID()}
	var err error
	if o.Select, err = f.selector.Selection(); err != nil {
		return o, err
	}
	if o.RefuseKeys, err = triage.ParseRefusedKeys(f.refuseKeys); err != nil {
		return o, cmdutil.AsUsage(err)
	}
	for _, name := range f.removeHeaders {
		if err := dlqformat.CheckName(name); err != nil {
			return o, cmdutil.Usagef("--remove-header: %w", err)
		}
	}
	o.Limit = f.selector.Limit
	o.Rate = f.rate
	o.RetryPermitted = f.retryPermitted
	switch {
	case f.wait < 0:
		return o, cmdutil.Usagef("--wait must be a duration, such as 5m, not %v", f.wait)
	case f.rate < 0:
		return o, cmdutil.Usagef("--rate must be a number of messages a second, not %v", f.rate)
	case o.Route != triage.RouteQueue && o.Route != triage.RouteOrigin:
		return o, cmdutil.Usagef("--to must be queue or origin, not %q: to name a queue, give --to-queue", f.to)
	case !slices.Contains(triage.Expirations(), o.Expiration):
		return o, cmdutil.Usagef("--expiration must be drop, keep or restart, not %q", f.expiration)
	case f.toQueue != "" && o.Route == triage.RouteOrigin:
		return o, cmdutil.Usagef("--to-queue and --to origin contradict each other: give one")
	case f.toQueue != "":
		o.Queue = f.toQueue
		o.Force = true
	}
	return o, f.checkChangesAndSchedule()
}

// replayRun is the replay from one queue.
type replayRun struct {
	moveRun
	source       triage.Place
	options      triage.ReplayOptions
	dryRun       bool
	destinations []string       // the queues that get copies
	counts       map[string]int // by destination
	gate         *moves.Gate
	targets      targetCounts
	unknown      unknownOriginCount

	expectedRefusals int // how many were refused when they were counted

	warnedOfEdit bool
	missedHeld   bool // counted messages may still be in the hold
	heldFollow   bool // their result makes that of an empty queue needless
}

func (v *replayRun) run(ctx context.Context, s broker.Sifter, f *queuesession.Location) error {
	f.TakesAll = !v.dryRun && v.options.Select.Empty() && v.options.Limit == 0
	depth, err := f.PrepareBrowseByID(ctx, v.Runtime, s, v.source, v.options.Select.IDs...)
	if err != nil {
		return err
	}
	v.hidden = f.Hidden(v.source.Queue)
	v.options.Window = triage.WindowOf(depth)
	if depth.Empty() && v.hidden == 0 && v.heldFollow && !v.JSON() {
		return nil
	}
	if depth.Empty() && !v.dryRun {
		v.replayID = v.options.ID
		return v.finish(triage.Outcome{}, nil)
	}
	if v.dryRun {
		(&preview{r: v.Runtime, selection: v.options.Select}).describe()
		return v.runDry(ctx, s, f)
	}
	return v.confirmAndSend(ctx, s, f, depth)
}

func (v *replayRun) confirmAndSend(ctx context.Context, s broker.Sifter, f *queuesession.Location, depth broker.Depth) error {
	found, err := v.countExpected(ctx, s, depth)
	f.WarnIfDoubtful(v.Runtime, v.source.Queue, found)
	goal := found.Moved
	if err == nil {
		err = v.checkDestinations(ctx, goal)
	}
	if err != nil {
		return err
	}
	if v.unknown > 0 || v.options.Counted == nil {
		v.warnOfSharedQueue(ctx, f.Catalog)
	}
	if err := v.confirmReplay(ctx, found, depth); err != nil {
		return err
	}
	v.options.Bounds = v.withProgress(v.options.Bounds, goal)
	outcome, removed, err := v.gate.Replay(ctx, s, v.source, v.options)
	v.progress.Clear()
	noteRemovedCopies(v.Runtime, removed)
	expired := max(outcome.Refused-v.expectedRefusals, 0) // since they were counted: they are not gone
	countMissing(&outcome, v.options.Bounds, goal-expired, err)
	v.replayID = v.options.ID
	return v.finish(outcome, err)
}

func (v *replayRun) checkDestinations(ctx context.Context, total int) error {
	if total > 0 {
		if err := queues.CheckRemoval(ctx, v.gate.Driver, v.source.Queue); err != nil {
			return err
		}
	}
	if len(v.destinations) == 1 {
		return v.gate.Expect(ctx, v.destinations[0], total)
	}
	for _, queue := range v.destinations {
		if err := v.gate.Expect(ctx, queue, v.counts[queue]); err != nil {
			return err
		}
	}
	return nil
}

// resolveDestinations finds the queues that get copies. It leaves out those of which it returns an error.
func (v *replayRun) resolveDestinations(ctx context.Context, s broker.Sifter, at queuesession.Target) (err error) {
	wanted := at.Sources
	if v.options.Force {
		wanted = []string{v.options.Queue}
	}
	var there []string
	for _, q := range wanted {
		failed := v.checkTarget(ctx, s, q)
		err = errors.Join(err, failed)
		if failed == nil {
			there = append(there, q)
		}
	}
	v.destinations = there
	if len(there) == 1 && len(v.options.Named) > 0 { // a queue that we have found confirms nothing
		v.options.Queue = there[0]
	}
	if len(there) > 0 && !v.options.Force {
		at = at.WithSources(there)
	}
	v.source = at.Place
	return err
}

// checkTarget fails before anything moved when the target is not there.
func (v *replayRun) checkTarget(ctx context.Context, s broker.Sifter, queue string) error {
	if v.options.Route == triage.RouteOrigin { // another queue may have taken its place
		return nil
	}
	if v.from == queue {
		return cmdutil.Usagef("%s is where the messages are: name another queue to replay them to", queue)
	}
	if _, err := broker.DescribeQueue(ctx, s, queue); err != nil && !errors.Is(err, broker.ErrUnsupported) { // some brokers cannot count; the first copy tells then
		if errors.Is(err, broker.ErrMissing) {
			err = fmt.Errorf("%w\nchoose the queue that the service reads with --to-queue", err)
		}
		return fmt.Errorf("the target %s: %w", queue, err)
	}
	return nil
}

// countTarget counts where m goes, unless all go to one queue.
func (v *replayRun) countTarget(m *broker.Stored) {
	v.warnOfEarlierEdit(m)
	v.unknown.add(m)
	v.counts[triage.Source(m)]++
	switch {
	case v.options.Route == triage.RouteOrigin:
		v.targets.add(m)
	case len(v.destinations) > 1:
		v.targets[broker.Target{Key: triage.Source(m)}]++
	}
}

// countExpected counts what would be replayed, so that the end can be told from a
// stall. Without filters every message is meant and nothing need be read, unless
// the messages say where they go.
func (v *replayRun) countExpected(ctx context.Context, s broker.Sifter, depth broker.Depth) (triage.Outcome, error) {
	o := v.options
	if o.Route == triage.RouteQueue && v.mayGoByDepth(depth) && !v.gate.MayHaveLostPlaces(ctx, v.source.Queue, o.Queue) {
		return triage.Outcome{Moved: queuesession.CapAtLimit(depth.Messages, o.Limit)}, nil
	}
	v.options.Counted = triage.Counted{}
	shown := preview{r: v.Runtime, selection: o.Select}
	o.Refused = func(f triage.Refusal) { v.options.Counted.Add(f.Message) }
	outcome, err := v.gate.Rehearse(ctx, s, v.source, o, func(m *broker.Stored) {
		v.countTarget(m)
		v.options.Counted.Add(m)
		shown.add(m)
	})
	v.unknown.warn(v.Runtime, v.source)
	v.expectedRefusals = outcome.Refused
	return outcome, err
}

// mayGoByDepth reports whether the replay needs no scan to count its messages.
func (v *replayRun) mayGoByDepth(depth broker.Depth) bool {
	o := v.options
	unfiltered := o.Select.Empty() && len(o.RefuseKeys) == 0 && v.gate.Change == nil
	switch {
	case o.Force && depth.Charge == "" && !v.gate.Move.Ours: // their origins may differ
		return false
	case depth.Approximate: // each scan is paid for, so only a question is worth one
		return (v.Yes || !v.StdinTerminal || unfiltered && depth.Messages > 0) && (!o.Force || v.source.Of == "")
	}
	return unfiltered && v.source.Of == ""
}

func (v *replayRun) confirmReplay(ctx context.Context, found triage.Outcome, depth broker.Depth) error {
	to := "to queue " + v.destinations[0]
	if len(v.destinations) > 1 {
		to = "to their queues"
	}
	if v.options.Route == triage.RouteOrigin {
		to = "to the exchanges they came from"
		v.Warnf("--to origin: every subscriber of those exchanges gets the messages again, not only this queue. " +
			"This queue gets them only if it is bound with the keys below")
	}
	v.Notef("%s: replaying %s failed messages %s", v.source.Queue, share(found, depth, v.hidden, v.options.Bounds), to)
	for _, line := range v.targets.lines() {
		v.Notef("%s", line)
	}
	switch {
	case depth.Approximate && v.options.Counted == nil:
		return v.Confirm(ctx, "Replay them?")
	case found.Moved == 0:
		return nil
	}
	return v.Confirm(ctx, "Replay %s?", textfmt.Count(found.Moved, "message"))
}

func (v *replayRun) runDry(ctx context.Context, s broker.Sifter, f *queuesession.Location) error {
	v.options.Refused = v.onRefused
	listed := 0
	outcome, err := v.gate.Rehearse(ctx, s, v.source, v.options, func(m *broker.Stored) {
		listed++
		v.countTarget(m)
		e := v.Hiding().Entry(m, triage.Detail{})
		switch {
		case v.JSON():
			_ = v.EmitJSON(e) // the result line comes whatever becomes of this one
		case listed <= maxListedMessages:
			fmt.Fprintf(v.Stdout, "#%d %s %s key %q%s\n", e.Position, render.Printable(render.OrDash(triage.Name(m))), render.Printable(queuesession.ReasonLabel(e)), e.Key, comparedValues(v.options.Select, v.Hiding().Stored(m)))
		case listed == maxListedMessages+1:
			fmt.Fprintln(v.Stdout, "… (--output json lists all)")
		}
	})
	v.unknown.warn(v.Runtime, v.source)
	if v.unknown > 0 {
		v.warnOfSharedQueue(ctx, f.Catalog)
	}
	outcome.Total += v.hidden
	v.outcome = outcome
	f.WarnIfDoubtful(v.Runtime, v.source.Queue, outcome)
	if err == nil {
		err = v.checkDestinations(ctx, outcome.Moved)
	}
	if err != nil {
		v.outcome.Moved = 0
		return err
	}
	refusal := v.gate.TakeRefusal()
	if refusal != "" {
		outcome.Refused += outcome.Moved
		outcome.Moved = 0
		v.outcome = outcome
		clear(v.targets)
	}
	if v.JSON() {
		v.resultPrinted = true
		return v.EmitJSON(resultLine{Type: "result", Verb: v.pastVerb, From: v.from, DryRun: true, Refusal: refusal, Outcome: outcome, Kept: outcome.Total, Left: outcome.Left()})
	}
	if len(v.targets) > 0 {
		fmt.Fprintln(v.Stdout, strings.Join(v.targets.lines(), "\n"))
	}
	_, err = fmt.Fprintf(v.Stdout, "dry run: would replay %d of %d%s from %s\n", outcome.Moved, outcome.Total, keptReasons(outcome), render.Printable(v.from))
	return err
}

// maxTargets is how many targets are listed one by one.
const maxTargets = 20

// targetCounts counts the destinations of a replay to the origin. Producers chose them, not the user
// who replays.
type targetCounts map[broker.Target]int

func (t targetCounts) add(m *broker.Stored) {
	from := triage.Origin(m)
	t[broker.Target{Exchange: from.Exchange, Key: from.Key}]++
}

// lines lists the targets, the most frequent first. If there are too many, it leaves out the keys of
// exchanges. It lists every exchange and queue, so that nobody can hide one among the rest.
func (t targetCounts) lines() []string {
	told, keys := t, map[broker.Target]int{}
	if len(t) > maxTargets {
		told = targetCounts{}
		for to, n := range t {
			if to.Exchange != "" {
				to.Key = ""
			}
			told[to] += n
			keys[to]++
		}
	}
	order := slices.SortedFunc(maps.Keys(told), func(a, b broker.Target) int {
		return cmp.Or(told[b]-told[a], cmp.Compare(a.Exchange, b.Exchange), cmp.Compare(a.Key, b.Key))
	})
	lines := make([]string, 0, len(order))
	for _, to := range order {
		what := fmt.Sprintf("exchange %q key %q", to.Exchange, to.Key)
		switch {
		case to.Exchange == "":
			what = fmt.Sprintf("queue %q", to.Key)
		case len(keys) > 0:
			what = fmt.Sprintf("exchange %q, %s", to.Exchange, textfmt.Count(keys[to], "key"))
		}
		lines = append(lines, fmt.Sprintf("%6d to %s", told[to], what))
	}
	return lines
}
