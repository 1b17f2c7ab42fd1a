package movecmd

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/plancmd"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storebackend"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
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
}

// NewReplay returns the command holdfast replay.
func NewReplay(r *cmdutil.Runtime) *cobra.Command {
	var f replayFlags
	f.location.Purpose.TakesEveryPlace = true
	f.location.Purpose.NamesHeld = true
	cmd := &cobra.Command{
		Use:   "replay Q…",
		Short: "Send a queue's failed messages back to it",
		Long: "Replay sends the failed messages that 'parked' lists back to their queue: parked ones, dead letters, and\n" +
			"those held after their last attempt. It removes each one only after the broker has confirmed its copy.\n\n" +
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
				target, err := resolve.Typed(cmd.Context(), b, o.Queue)
				if err != nil {
					return err
				}
				o.Queue = target.Queue
				f.location.NoteHiddenHolds(cmd.Context(), r)
				if done, err := f.runInStore(cmd.Context(), r, b, queues, o); done {
					return err
				} else if err != nil {
					return (&moveRun{Runtime: r, pastVerb: "replayed", replayID: o.ID}).ensureJSONResult(err)
				}
				if f.schedule.Unattended() {
					return cmdutil.Usagef("nothing was done: --keep-trying and --after-release need holdfast serve, and these messages are not in its failure store")
				}
				return f.run(cmd.Context(), r, b, queues, o, nil)
			})
		},
	}
	f.location.Flags.AddWithDiscovery(cmd)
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
		return f.storeRequest(nil).RunOnStore(ctx, d, selected)
	})
	return cmd
}

func (f *replayFlags) moveRequest(queues []string) queuesession.MoveRequest {
	w := queuesession.MoveRequest{Queues: queues, Selector: f.selector, NamedQueuesOnly: len(queues) > 0 && f.toQueue == ""}
	w.Action = plancmd.Action{Why: f.location.Flags.Why, DryRun: f.dryRun, Wait: f.wait, Schedule: f.schedule, Management: f.location.Flags.Management, Request: failures.Request{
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
	own := queuesession.Location{Flags: queuesession.Flags{Shared: f.location.Flags.Shared}}
	for _, q := range queues {
		if _, err := broker.DescribeQueue(ctx, b, own.QueueFor(b, q).Queue); err == nil {
			continue
		}
		if f.toQueue != "" {
			return queuesession.SuggestedCommand(r, verb, own.Flags) // wherever that is
		}
		return queuesession.SuggestedCommand(r, verb, f.location.Flags, queues...)
	}
	return queuesession.SuggestedCommand(r, verb, own.Flags, queues...)
}

func (f *replayFlags) checkNoneIsMissed(o triage.ReplayOptions, all triage.Outcome) (err error) {
	if !f.dryRun {
		err = f.location.Coverage.CheckComplete()
	}
	if err == nil && len(o.Select.IDs) > 0 && all.Moved+all.Refused+all.Failed == 0 {
		err = f.selector.NotFound(o.Select.IDs)
	}
	if err == nil {
		err = f.selector.CheckAllFound()
	}
	return err
}

func (f *replayFlags) newChecker(r *cmdutil.Runtime, b app.Broker, o triage.ReplayOptions) (*moves.Checker, error) {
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
	return r.NewCopyChecker(b, &f.location.Flags.Management, f.location.WithSources(config), f.acceptRisks)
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
