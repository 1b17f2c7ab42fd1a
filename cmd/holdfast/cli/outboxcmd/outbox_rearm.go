package outboxcmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/store"
)

// A row of the outbox fails if the relay cannot publish it. holdfast outbox rearm makes such rows pending again.
// holdfast outbox release skips them, so that the rows which wait behind them are published. Both select the rows, ask,
// and then change exactly the selected ones.

// failedRowFlags are the flags of rearm and of release.
type failedRowFlags struct {
	selector rowFlags
	all      bool
	dryRun   bool
}

func newOutboxRearm(r *cmdutil.Runtime, db *cmdutil.StoreFlags) *cobra.Command {
	var f failedRowFlags
	cmd := &cobra.Command{
		Use:   "rearm [ID…]",
		Short: "Retry publishing failed rows",
		Long: "Rearm makes failed rows pending again, and clears their errors and their counts of refusals.\n\n" +
			"A row whose outcome is unknown may have been delivered. If you rearm it, it is delivered once\n" +
			"more. Decide for each event type whether its consumers recognise a duplicate, as those with an\n" +
			"inbox do.",
		Example: "  holdfast outbox rearm 0198c7d2-5f0e-7b7a-9f0a-3c2f0b1d4e5f\n  holdfast outbox rearm --class unrouted --destination shop\n  holdfast outbox rearm --class unknown --type order.placed",
		RunE: func(cmd *cobra.Command, ids []string) error {
			filter, err := f.filter(ids)
			if err != nil {
				return err
			}
			return db.WithTables(cmd.Context(), r, func(s app.Store) error { return f.rearm(cmd.Context(), r, s, filter) })
		},
	}
	f.add(cmd)
	return cmd
}

func newOutboxRelease(r *cmdutil.Runtime, db *cmdutil.StoreFlags) *cobra.Command {
	var f failedRowFlags
	cmd := &cobra.Command{
		Use:   "release [ID…]",
		Short: "Publish the rows that wait behind failed ones",
		Long: "Unless it has expired, a failed row stops the later rows with the same destination and\n" +
			"ordering key. Release lets them go on without it. The row itself stays failed. If you rearm it\n" +
			"later, it is published after them.",
		Example: "  holdfast outbox release 0198c7d2-5f0e-7b7a-9f0a-3c2f0b1d4e5f",
		RunE: func(cmd *cobra.Command, ids []string) error {
			filter, err := f.filter(ids)
			if err != nil {
				return err
			}
			return db.WithTables(cmd.Context(), r, func(s app.Store) error { return f.release(cmd.Context(), r, s, filter) })
		},
	}
	f.add(cmd)
	return cmd
}

func (f *failedRowFlags) add(cmd *cobra.Command) {
	f.selector.addFiltersExceptState(cmd)
	cmd.Flags().BoolVar(&f.all, "all", false, "take all failed rows; without it, name ids or a filter")
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "list the rows and change nothing")
}

func (f *failedRowFlags) release(ctx context.Context, r *cmdutil.Runtime, s store.Outbox, filter store.Filter) error {
	filter.Holding = true // only the rows behind which others wait
	rows, err := s.List(ctx, filter)
	if err != nil {
		return err
	}
	if len(rows) == filter.Limit {
		r.Notef("these are the first %d only: see --limit, or run it again", filter.Limit)
	}
	if f.dryRun {
		if err := printRowList(r, rows); err != nil {
			return err
		}
		r.Notef("dry run: would release %s", textfmt.Count(len(rows), "row"))
		return nil
	}
	if len(rows) > 0 {
		if err := r.Confirm(ctx, "Skip %s, and publish the rows that wait behind?", textfmt.Count(len(rows), "row")); err != nil {
			return err
		}
	}
	n, err := changeByID(ctx, rows, s.Release)
	if err != nil {
		return err
	}
	unchanged := len(rows) - n
	missingIDs := len(filter.IDs) - len(rows) // may be negative if no ids were given, which counts as none
	text := fmt.Sprintf("released %s%s", textfmt.Count(n, "row"), movedMeanwhileSuffix(unchanged))
	return r.PrintResult(rowsResult{"result", "released", n, unchanged}, text, unchanged, missingIDs)
}

func (f *failedRowFlags) filter(ids []string) (store.Filter, error) {
	f.selector.state = string(store.Failed) // both commands change failed rows, so add does not register --state
	filter, err := f.selector.filter(ids)
	switch {
	case err != nil:
		return filter, err
	case len(ids) == 0 && !f.selector.hasFilter() && !f.all:
		return filter, cmdutil.Usagef("which rows? Name their ids, give a filter (--class, --destination, --type, --older-than), or --all")
	}
	return filter, nil
}

func (f *failedRowFlags) rearm(ctx context.Context, r *cmdutil.Runtime, s store.Outbox, filter store.Filter) error {
	rows, err := s.List(ctx, filter)
	if err != nil {
		return err
	}
	if len(rows) == filter.Limit {
		r.Notef("these are the first %d only: see --limit, or run it again", filter.Limit)
	}
	maybeSent := 0
	for _, row := range rows {
		if row.MaybeSent() {
			maybeSent++
		}
	}
	if f.dryRun {
		if err := printRowList(r, rows); err != nil {
			return err
		}
		r.Notef("dry run: would rearm at most %s", textfmt.Count(len(rows), "row"))
		return nil
	}
	if maybeSent > 0 {
		r.Warnf("%d of them may have been delivered: if you rearm them, they may arrive twice", maybeSent)
	}
	if len(rows) > 0 {
		if err := r.Confirm(ctx, "Arm %s again?", textfmt.Count(len(rows), "row")); err != nil {
			return err
		}
	}
	n, err := changeByID(ctx, rows, s.Rearm)
	if err != nil {
		return err
	}
	unchanged := len(rows) - n
	missingIDs := len(filter.IDs) - len(rows) // may be negative, as in release
	text := fmt.Sprintf("armed %s again%s", textfmt.Count(n, "row"), movedMeanwhileSuffix(unchanged))
	return r.PrintResult(rowsResult{"result", "rearmed", n, unchanged}, text, unchanged, missingIDs)
}
