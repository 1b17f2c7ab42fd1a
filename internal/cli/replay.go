package cli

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
	"github.com/holdfast-mq/holdfast/internal/english"
	"github.com/holdfast-mq/holdfast/internal/shell"
	"github.com/holdfast-mq/holdfast/triage"
)

type replayFlags struct {
	place     placeFlags
	pick      selectFlags
	to        string
	toQueue   string
	rate      float64
	refuse    []string
	accept    bool
	malformed bool
	permitted bool
	expires   string
	wait      time.Duration
	dryRun    bool
}

func newReplay(r *root) *cobra.Command {
	var f replayFlags
	cmd := &cobra.Command{
		Use:   "replay Q…",
		Short: "Copy parked messages back to their queue, and remove each one once its copy is safe",
		Long: "Replay copies parked messages back to their queue. It removes each one only after the broker has\n" +
			"confirmed its copy and routed it. You can stop it at any point, even with kill -9: each message\n" +
			"is in its old place, in its new place, or in both, and then the copy carries the replay's id. Run\n" +
			"it again to continue.\n\n" +
			"A replayed message starts afresh: the copy has none of the failure's counts.",
		Example: "  holdfast replay orders --dry-run\n  holdfast replay orders --reason exhausted --rate 50\n  holdfast replay orders --from orders.dlq --refuse-keys 'invite.*'\n  holdfast replay --group 5b0c8f2a91de --limit 1",
		Args:    someQueues,
		RunE: func(cmd *cobra.Command, queues []string) error {
			o, err := f.options(queues)
			if err != nil {
				return err
			}
			return f.place.withBroker(cmd.Context(), r, func(b app.Broker) error {
				if err := f.place.drained.divert(cmd.Context(), f.wish(queues)); err != nil {
					return (&moving{root: r, done: "replayed", id: o.ID}).ended(err)
				}
				return f.run(cmd.Context(), r, b, queues, o)
			})
		},
	}
	f.place.addMany(cmd)
	f.pick.add(cmd, 0, "replay at most `N` messages")
	flags := cmd.Flags()
	flags.StringVar(&f.to, "to", string(triage.RouteQueue), "queue: to Q alone, with the original key; origin: to the exchange of the first publication, where every other subscriber gets the message again, too")
	flags.StringVar(&f.toQueue, "to-queue", "", helpToQueue)
	flags.Float64Var(&f.rate, "rate", 0, "replay at most `N` messages a second; 0 is no limit")
	flags.StringArrayVar(&f.refuse, "refuse-keys", nil, helpRefuseKeys)
	flags.BoolVar(&f.accept, "accept-origin", false, helpAcceptOrigin)
	flags.BoolVar(&f.malformed, "malformed", false, helpMalformed)
	flags.StringVar(&f.expires, "expiration", string(triage.ExpirationDrop), helpExpiration)
	addRetryPermitted(cmd, &f.permitted)
	addWait(cmd, &f.wait)
	flags.BoolVar(&f.dryRun, "dry-run", false, "count and list the messages, and change nothing")
	return cmd
}

func (f *replayFlags) wish(queues []string) wish {
	w := wish{queues: queues, pick: f.pick, own: len(queues) > 0 && f.toQueue == ""}
	w.flags = append(option("rate", unlessZero("", f.rate)), replayOptions(failures.Request{
		Queue: f.toQueue, RefuseKeys: f.refuse, AcceptOrigin: f.accept, Malformed: f.malformed, Expiration: triage.Expiration(f.expires),
		RetryPermitted: f.permitted,
	})...)
	if f.to == string(triage.RouteOrigin) {
		w.cannot = "a plan sends to queues only: leave out --to origin, or use holdfast store give-back first"
	}
	return w
}

// next is the command that shows which copies have failed again. Their consumer says where
// those lie: Holdfast's parks them, whatever queue they were replayed from.
func (f *replayFlags) next(ctx context.Context, b app.Broker, r *root, id string, queues []string) string {
	verb := "parked --replay-id " + id
	if f.toQueue != "" {
		queues = []string{f.toQueue}
	}
	own := placeFlags{shared: f.place.shared}
	for _, q := range queues {
		if _, err := b.Depth(ctx, own.place(b, q).Queue); err == nil {
			continue
		}
		if f.toQueue != "" {
			return r.command(verb, &own) // wherever that is
		}
		return r.command(verb, &f.place, queues...)
	}
	return r.command(verb, &own, queues...)
}

// run replays in each place where such messages wait.
func (f *replayFlags) run(ctx context.Context, r *root, b app.Broker, queues []string, o triage.ReplayOptions) error {
	if f.dryRun {
		f.wait = 0
	}
	r.warnOfCopies(&o)
	proof, err := r.follow(ctx, b, &o, f.wait)
	if err != nil {
		return err
	}
	var all triage.Outcome
	runs := 0
	err = f.place.each(ctx, r, b, queues, o, func(at stand, limit int) (triage.Outcome, error) {
		o := o
		o.Limit = limit
		outcome, err := f.runAt(ctx, r, b, at, o, proof)
		all.Add(outcome)
		runs++
		return outcome, err
	})
	err = warnOfLimit(err, o.Limit, f.moved(all))
	if runs == 0 {
		err = (&moving{root: r, done: "replayed", id: o.ID}).ended(err)
	}
	if err == nil && !f.dryRun {
		err = f.place.whole()
	}
	if err == nil && len(o.Select.IDs) > 0 && all.Moved+all.Refused+all.Failed == 0 {
		err = noSuchMessage(o.Select)
	}
	if err == nil { // what becomes of the others must not hide it
		err = f.pick.allFound()
	}
	if proof.Following == nil && f.moved(all) > 0 && !r.json() && r.url == "" {
		r.say("next, to see what fails again (with --wait, replay tells what became of each message):")
		r.say("  %s", f.next(ctx, b, r, o.ID, queues))
	}
	return proof.prove(ctx, b, o.ID, err)
}

// moved is how many messages have really left: a dry run counts those that would.
func (f *replayFlags) moved(o triage.Outcome) int {
	if f.dryRun {
		return 0
	}
	return o.Moved
}

func (r *root) warnDetour(b app.Broker, from string, to destination) {
	if parked, _ := b.ParkedPlace(to.name); to.Detour && from != parked {
		r.warn("%s", failures.DetourWarning(to.name))
	}
}

// warnOfCopies has a replay give each warning about its messages once.
func (r *root) warnOfCopies(o *triage.ReplayOptions) {
	told := map[string]bool{}
	once := func(warning string) {
		if !told[warning] {
			told[warning] = true
			r.warn("%s", warning)
		}
	}
	o.LargeHeaders = func() { once(triage.LargeHeadersWarning) }
	o.OtherNamespace = func(other string) {
		once("messages were parked in another namespace. If their service still uses it, give --namespace " + shell.Word(other) +
			": without that, the copies lose their original exchange, and --wait gets no news")
	}
	o.Republished = func(library, queue string) { once(failures.RepublishWarning(library, queue)) }
}

// runAt replays in one place.
func (f *replayFlags) runAt(ctx context.Context, r *root, b app.Broker, at stand, o triage.ReplayOptions, proof *prover) (triage.Outcome, error) {
	run := &replay{moving: moving{root: r, done: "replayed", from: at.Queue}, options: o, dry: f.dryRun, targets: targets{}, origins: deadOrigins{}}
	run.spread = o.Route == triage.RouteOrigin
	err := run.aim(ctx, b, at)
	for _, to := range run.queues {
		proof.from(b, at.Place, to.name)
		r.warnDetour(b, at.Queue, to)
	}
	proof.charge = f.place.charge
	if len(run.queues) > 0 {
		err = errors.Join(err, run.run(ctx, b, &f.place))
	}
	r.warnUnmatched(at.Queue, o.Select, run.outcome)
	f.warnOfFanout(ctx, b, run)
	err = run.ended(err)
	return run.outcome, err
}

func (f *replayFlags) options(queues []string) (triage.ReplayOptions, error) {
	o := triage.ReplayOptions{Route: triage.Route(f.to), Named: queues, Malformed: f.malformed, AcceptOrigin: f.accept, Expiration: triage.Expiration(f.expires), ID: triage.NewReplayID()}
	var err error
	if o.Select, err = f.pick.selection(); err != nil {
		return o, err
	}
	if o.RefuseKeys, err = triage.ParseRefusedKeys(f.refuse); err != nil {
		return o, asUsage(err)
	}
	o.Limit, o.Rate, o.RetryPermitted = f.pick.limit, f.rate, f.permitted
	switch {
	case f.wait < 0:
		return o, usagef("--wait must be a duration, such as 5m, not %v", f.wait)
	case f.rate < 0:
		return o, usagef("--rate must be a number of messages a second, not %v", f.rate)
	case o.Route != triage.RouteQueue && o.Route != triage.RouteOrigin:
		return o, usagef("--to must be queue or origin, not %q", f.to)
	case !slices.Contains(triage.Expirations(), o.Expiration):
		return o, usagef("--expiration must be drop, keep or restart, not %q", f.expires)
	case f.toQueue != "" && o.Route == triage.RouteOrigin:
		return o, usagef("--to-queue and --to origin contradict each other: give one")
	case f.toQueue != "":
		o.Queue, o.Force = f.toQueue, true
	}
	return o, nil
}

// replay is one run of the command.
type replay struct {
	moving
	place   triage.Place
	options triage.ReplayOptions
	dry     bool
	queues  []destination
	targets targets
	unknown strangers
	origins deadOrigins

	foreseen int // how many were refused when they were counted
}

func (v *replay) run(ctx context.Context, s broker.Sifter, f *placeFlags) error {
	depth, err := f.reachFor(ctx, v.root, s, v.place, v.options.Select.IDs...)
	if err != nil {
		return err
	}
	v.options.Window = depth.Messages
	if depth.Messages == 0 {
		v.id = v.options.ID
		return v.finish(triage.Outcome{}, nil)
	}
	var queues []string
	for _, q := range v.queues {
		queues = append(queues, q.name)
	}
	if v.dry {
		return errors.Join(v.checkOverflow(ctx, s, &f.management, true, queues...), v.rehearse(ctx, s))
	}
	goal, err := v.goal(ctx, s)
	if err == nil && goal > 0 {
		err = v.checkOverflow(ctx, s, &f.management, false, queues...)
	}
	if err != nil {
		return err
	}
	if err := v.ask(ctx, goal, depth.Messages); err != nil {
		return err
	}
	v.options.Bounds = v.bounds(v.options.Bounds, goal)
	id, outcome, err := triage.Replay(ctx, s, v.place, v.options)
	expired := max(outcome.Refused-v.foreseen, 0) // since they were counted: they are not gone
	missing(&outcome, v.options.Bounds, goal-expired, err)
	v.id = id
	return v.finish(outcome, err)
}

// destination is a queue that gets copies.
type destination struct {
	broker.Depth
	name string
}

// aim finds the queues that get copies. It leaves out those of which it returns an error.
func (v *replay) aim(ctx context.Context, s broker.Sifter, at stand) (err error) {
	wanted := at.sources
	if v.options.Force {
		wanted = []string{v.options.Queue}
	}
	var there []string
	for _, q := range wanted {
		depth, failed := v.checkTarget(ctx, s, q)
		if err = errors.Join(err, failed); failed == nil {
			there, v.queues = append(there, q), append(v.queues, destination{Depth: depth, name: q})
		}
	}
	if len(there) == 1 && len(v.options.Named) > 0 { // a queue that we have found confirms nothing
		v.options.Queue = there[0]
	}
	if len(there) > 0 && !v.options.Force {
		at = at.of(there)
	}
	v.place = at.Place
	return err
}

// checkTarget fails before anything moved when the target is not there.
func (v *replay) checkTarget(ctx context.Context, s broker.Sifter, queue string) (depth broker.Depth, err error) {
	if v.options.Route == triage.RouteOrigin {
		depth, err = s.Depth(ctx, queue) // only for warnings: another queue may have taken its place
		return broker.Depth{Messages: depth.Messages, Consumers: depth.Consumers, Keeps: depth.Keeps, Blind: depth.Blind || err != nil}, nil
	}
	if v.from == queue {
		return depth, usagef("%s is where the messages wait: name another queue to replay them to", queue)
	}
	depth, err = s.Depth(ctx, queue)
	if errors.Is(err, broker.ErrUnsupported) { // some brokers cannot count; the first copy tells then
		depth.Blind = true
	} else if err != nil {
		return depth, fmt.Errorf("the target %s: %w", queue, err)
	}
	return depth, nil
}

// tally counts where m goes, unless all go to one queue.
func (v *replay) tally(m *broker.Stored) {
	v.unknown.add(m)
	v.origins.add(m)
	switch {
	case v.options.Route == triage.RouteOrigin:
		v.targets.add(m)
	case len(v.queues) > 1:
		v.targets[broker.Target{Key: triage.Source(m)}]++
	}
}

// goal counts what would be replayed, so that the end can be told from a
// stall. Without filters every message is meant and nothing need be read, unless
// the messages say where they go.
func (v *replay) goal(ctx context.Context, s broker.Sifter) (int, error) {
	o := v.options
	if o.Route == triage.RouteQueue && o.Select.Empty() && len(o.RefuseKeys) == 0 && v.place.Of == "" {
		return limited(o.Window, o.Limit), nil
	}
	v.options.Counted = triage.Counted{}
	o.Refused = func(f triage.Refusal) { v.options.Counted.Add(f.Message) }
	outcome, err := triage.Rehearse(ctx, s, v.place, o, func(m *broker.Stored) {
		v.tally(m)
		v.options.Counted.Add(m)
	})
	v.unknown.warn(v.root, v.place)
	v.foreseen = outcome.Refused
	return outcome.Moved, err
}

func (v *replay) ask(ctx context.Context, goal, waiting int) error {
	to := "to queue " + v.queues[0].name
	if len(v.queues) > 1 {
		to = "to their queues"
	}
	if v.options.Route == triage.RouteOrigin {
		to = "to the exchanges they came from"
		v.warn("--to origin: every subscriber of those exchanges gets the messages again, not only this queue. " +
			"This queue gets them only if it is bound with the keys below")
	}
	v.say("%s: replaying %d of %d waiting messages %s", v.place.Queue, goal, waiting, to)
	for _, line := range v.targets.lines() {
		v.say("%s", line)
	}
	for _, q := range v.queues {
		v.warnUnconsumed(q, v.options.Expiration)
	}
	if goal == 0 {
		return nil
	}
	return v.confirm(ctx, "Replay %s?", english.Count(goal, "message"))
}

func (r *root) warnUnconsumed(q destination, expiration triage.Expiration) {
	if q.Consumers > 0 || q.Blind {
		return
	}
	wait := "the messages will wait there"
	if expiration != triage.ExpirationDrop {
		wait = "the broker deletes each copy whose expiration ends there: start the service first, or use --expiration drop"
	}
	if q.Keeps > 0 {
		wait = fmt.Sprintf("the messages are removed from there after %v, which is that queue's own limit: start the service first", q.Keeps)
	}
	r.warn("nobody consumes %s now, unless a worker polls it. If its service is down, braked or waits for a dependency, %s", q.name, wait)
}

func (v *replay) rehearse(ctx context.Context, s broker.Sifter) error {
	for _, q := range v.queues {
		v.warnUnconsumed(q, v.options.Expiration)
	}
	v.options.Refused = v.refused
	listed := 0
	outcome, err := triage.Rehearse(ctx, s, v.place, v.options, func(m *broker.Stored) {
		listed++
		v.tally(m)
		e := triage.NewEntry(m, triage.Detail{})
		switch {
		case v.json():
			_ = v.emit(e) // the result line comes whatever becomes of this one
		case listed <= maxRefusals:
			fmt.Fprintf(v.Stdout, "#%d %s %s key %q\n", e.Position, printable(orDash(triage.Name(m))), printable(why(e)), e.Key)
		case listed == maxRefusals+1:
			fmt.Fprintln(v.Stdout, "… (--output json lists all)")
		}
	})
	v.unknown.warn(v.root, v.place)
	v.outcome = outcome
	if err != nil {
		return err
	}
	if v.json() {
		v.told = true
		return v.emit(resultLine{Type: "result", Verb: v.done, From: v.from, DryRun: true, Outcome: outcome, Kept: outcome.Total, Left: outcome.Left()})
	}
	if len(v.targets) > 0 {
		fmt.Fprintln(v.Stdout, strings.Join(v.targets.lines(), "\n"))
	}
	_, err = fmt.Fprintf(v.Stdout, "dry run: would replay %d of %d%s from %s\n", outcome.Moved, outcome.Total, keptWhy(outcome), printable(v.from))
	return err
}

// maxTargets is how many are told one by one.
const maxTargets = 20

// targets counts where messages go that are replayed to their origin. Their
// producers have said where that is, and not whoever replays them.
type targets map[broker.Target]int

func (t targets) add(m *broker.Stored) {
	from := triage.Origin(m)
	t[broker.Target{Exchange: from.Exchange, Key: from.Key}]++
}

// lines tells all, the most frequent first. Where there are too many, it tells
// exchanges without their keys, but always each queue: nothing is left out that
// somebody could hide behind the rest.
func (t targets) lines() []string {
	told, keys := t, map[broker.Target]int{}
	if len(t) > maxTargets {
		told = targets{}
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
			what = fmt.Sprintf("exchange %q, %s", to.Exchange, english.Count(keys[to], "key"))
		}
		lines = append(lines, fmt.Sprintf("%6d to %s", told[to], what))
	}
	return lines
}
