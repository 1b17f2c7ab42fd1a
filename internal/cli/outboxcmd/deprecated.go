package outboxcmd

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/database/storecompat"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/outbox"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/triage"
)

// These hidden commands and flags keep scripts for older releases working: setaside redrive, outbox stuck, and some
// flags of relay and outbox rearm.

// redriveLimit is the default --limit of setaside redrive.
const redriveLimit = 1000

// newAsideRedrive returns setaside redrive, the predecessor of setaside replay. It does not set cobra's Deprecated,
// whose notice would go to stdout, among the JSON.
func newAsideRedrive(r *cmdutil.Runtime, db *cmdutil.StoreFlags) *cobra.Command {
	f := asideReplayFlags{verb: "redriven", replay: redrive}
	return f.command(r, db, redriveLimit, &cobra.Command{
		Use:    "redrive [ID…]",
		Short:  "Deprecated: use replay. Return messages one at a time, and stop at the first failure",
		Hidden: true,
	})
}

// redrive gives the deprecated [moves.Redrive] the signature of [moves.ReplayAsides].
//
//nolint:staticcheck // the deprecated command has the effect of the deprecated function
func redrive(ctx context.Context, s store.SetAsides, p moves.Publisher, rows []store.Aside, o triage.AsideOptions) (string, triage.AsideOutcome, error) {
	id, done, err := moves.Redrive(ctx, agreedAsides{s, rows}, p, triage.RedriveOptions{
		Queue: o.Queue, Moved: func(done triage.Redriven) { o.Moved(triage.AsideOutcome{Moved: done.Moved}) },
	})
	outcome := triage.AsideOutcome{Total: done.Total, Moved: done.Moved, Gone: done.Gone}
	if broker.OfOne(err) { // the error concerns one message, which the broker did not take. Redrive has stopped there
		outcome.Failed = 1
	}
	return id, outcome, err
}

// agreedAsides is a store that lists only the rows that the operator has agreed to. Redrive lists the rows again by
// itself, and must not take any that came later.
type agreedAsides struct {
	store.SetAsides
	rows []store.Aside
}

// Asides returns the agreed rows, whatever the filter.
func (c agreedAsides) Asides(context.Context, store.AsideFilter) ([]store.Aside, error) {
	return c.rows, nil
}

// defaultHeartbeatWatch is the default of --watch, the time for which outbox stuck watches the relays' heartbeats. It
// is longer than the time between two heartbeats of a relay with the default lease.
const defaultHeartbeatWatch = 12 * time.Second

func hideFlags(cmd *cobra.Command, names ...string) {
	for _, name := range names {
		cmd.Flags().Lookup(name).Hidden = true
	}
}

// deprecatedRelayFlags are the hidden flags of relay.
type deprecatedRelayFlags struct {
	// If nobody knows whether the broker has a row, the relay normally publishes it again. For the destinations in
	// leave, or with leaveAll, it fails the row instead, and leaves it to a person.
	leave    []string
	leaveAll bool

	// These configure the deprecated [outbox.Reaper], a background task that warns of rows with an unknown outcome.
	scan, warnAfter time.Duration

	isGiven func(flag string) bool // whether a flag is on the command line
}

//nolint:staticcheck // deprecated flags have deprecated defaults
func (f *deprecatedRelayFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	f.isGiven = flags.Changed
	flags.StringArrayVar(&f.leave, "leave", nil, "fail rows for this `DESTINATION` if their outcome is unknown (repeatable)")
	flags.BoolVar(&f.leaveAll, "leave-all", false, "fail every row whose outcome is unknown")
	flags.DurationVar(&f.warnAfter, "warn-after", outbox.DefaultReaperWarnAfter, "warn of rows whose outcome is unknown this long after their claim")
	flags.DurationVar(&f.scan, "scan", outbox.DefaultReaperInterval, "how often to poll for such rows")
	flags.Duration("fail-after", outbox.DefaultReaperFailAfter, "not needed: a row that is left for a person fails at once")
	hideFlags(cmd, "leave", "leave-all", "warn-after", "scan", "fail-after")
}

// apply adds --leave and --leave-all to the routes of c. It returns a function to run alongside the relay: the reaper
// if --scan or --warn-after was given, or else one that does nothing.
//
//nolint:staticcheck // deprecated flags set deprecated fields
func (f *deprecatedRelayFlags) apply(c *outbox.RelayConfig) (runReaper func(context.Context), err error) {
	if f.leaveAll {
		c.Default.Unknown = outbox.LeaveUnknown
	}
	for _, list := range f.leave {
		for destination := range strings.SplitSeq(list, ",") { // pflag's own splitting would drop '', the default exchange
			route := c.Routes[destination]
			route.Unknown = outbox.LeaveUnknown
			c.Routes[destination] = route
		}
	}
	if f.leaveAll || len(f.leave) > 0 {
		c.Logger.Warn("holdfast: --leave and --leave-all are deprecated, and cover only this relay: give them to every relay, or use outbox.LeaveForHuman in the producer")
	}
	if f.isGiven("fail-after") {
		c.Logger.Warn("holdfast: --fail-after is deprecated and not needed: a row that is left for a person fails at once")
	}
	if !f.isGiven("scan") && !f.isGiven("warn-after") {
		return func(context.Context) {}, nil
	}
	reaper, err := outbox.NewReaper(outbox.ReaperConfig{
		Outbox: c.Outbox, Default: c.Default, Routes: c.Routes, Logger: c.Logger, Interval: f.scan, WarnAfter: f.warnAfter,
	})
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context) { _ = reaper.Run(ctx) }, nil // it logs its errors
}

func (f *failedRowFlags) addDeprecated(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.state, "state", string(store.Failed), "only rows in this `STATE`: failed, or publishing for --class unknown")
	cmd.Flags().Duration("watch", defaultHeartbeatWatch, "not needed: no relay is at work on a failed row")
	hideFlags(cmd, "state", "watch")
}

// applyDeprecatedState translates rearm's deprecated --state publishing into --class unknown: the failed rows of which
// nobody knows whether the broker has them.
func (f *failedRowFlags) applyDeprecatedState(r *cmdutil.Runtime, filter *store.Filter) error {
	switch state := store.State(f.state); {
	case state == store.Failed:
		return nil
	case state != store.Publishing:
		return cmdutil.Usagef("--state must be failed or publishing, not %q", f.state)
	case filter.Class != store.ClassNone && filter.Class != store.ClassUnknown:
		return cmdutil.Usagef("--state publishing means --class unknown, so it cannot go with --class %s", filter.Class)
	}
	r.Warnf("--state publishing is deprecated, and means --class unknown. If rows of a dead relay are still publishing, start a relay to settle them")
	filter.Class = store.ClassUnknown
	return nil
}

// newOutboxStuck returns outbox stuck. It lists the rows that a relay has claimed for publishing, and of which nobody
// knows whether the broker has them. It leaves out those on which a live relay is still at work.
func newOutboxStuck(r *cmdutil.Runtime, db *cmdutil.StoreFlags) *cobra.Command {
	var olderThan, watch time.Duration
	var limit int
	cmd := &cobra.Command{
		Use:    "stuck",
		Short:  "Deprecated: use list --class unknown. List rows that may or may not have been published",
		Hidden: true,
		Args:   cmdutil.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if limit < 1 {
				return cmdutil.Usagef("--limit must be a number of rows, not %d", limit)
			}
			ctx := cmd.Context()
			return db.WithTables(ctx, r, func(s app.Store) error {
				alive, err := liveRelays(ctx, r, s, watch)
				if err != nil {
					return err
				}
				rows, total, err := storecompat.Stuck(ctx, s, olderThan, alive, limit)
				if err != nil {
					return err
				}
				r.Notef("%s being published now or stuck; %d stuck for over %s shown", textfmt.Count(total, "row"), len(rows), olderThan)
				return printRowList(r, rows)
			})
		},
	}
	flags := cmd.Flags()
	flags.DurationVar(&olderThan, "older-than", time.Minute, "only rows claimed longer ago than this `AGE`")
	flags.IntVar(&limit, "limit", 1000, "at most `N` rows")
	flags.DurationVar(&watch, "watch", defaultHeartbeatWatch, "how long to watch which relays are alive: more than a third of their lease")
	return cmd
}

// liveRelays returns the ids of the relays that are alive. It reads their heartbeat counters twice, with interval in
// between. A relay is alive if its counter has changed, or if it is new.
func liveRelays(ctx context.Context, r *cmdutil.Runtime, s store.Outbox, interval time.Duration) (alive []string, err error) {
	before, err := s.Status(ctx)
	if err != nil || len(before.Relays) == 0 {
		return nil, err
	}
	if interval <= 0 {
		return nil, cmdutil.Usagef("--watch must be a length of time, not %v", interval)
	}
	r.Notef("watching for %v which relays are alive", interval)
	select {
	case <-time.After(interval):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	after, err := s.Status(ctx)
	for _, relay := range after.Relays {
		wasUnchanged := func(was store.Relay) bool { return was.ID == relay.ID && was.Beat == relay.Beat }
		if !slices.ContainsFunc(before.Relays, wasUnchanged) {
			alive = append(alive, relay.ID)
		}
	}
	return alive, err
}
