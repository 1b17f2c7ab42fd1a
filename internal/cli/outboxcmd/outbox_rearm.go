package outboxcmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/store"
)

// A row of the outbox fails if the relay cannot publish it. holdfast outbox rearm makes such rows pending again.
// holdfast outbox release skips them, so that the rows which wait behind them are published. Both list the rows, ask,
// and then change exactly the listed ones.

// rearmFlags are the flags of rearm and of release.
type rearmFlags struct {
	selector rowFlags
	all      bool
	dryRun   bool
	state    string // rearm's deprecated --state
}

func newOutboxRearm(r *cmdutil.Runtime, db *cmdutil.StoreFlags) *cobra.Command {
	var f rearmFlags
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
			if err == nil {
				err = f.applyState(r, &filter)
			}
			if err != nil {
				return err
			}
			return db.WithTables(cmd.Context(), r, func(s app.Store) error { return f.rearm(cmd.Context(), r, s, filter) })
		},
	}
	f.add(cmd)
	f.addDeprecated(cmd)
	return cmd
}

func newOutboxRelease(r *cmdutil.Runtime, db *cmdutil.StoreFlags) *cobra.Command {
	var f rearmFlags
	cmd := &cobra.Command{
		Use:   "release [ID…]",
		Short: "Publish the rows that wait behind failed ones",
		Long: "On a strict destination (holdfast relay --strict) a failed row stops the rows with the same\n" +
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

func newOutboxRepublish(r *cmdutil.Runtime, db *cmdutil.StoreFlags) *cobra.Command {
	filter := store.Filter{State: store.Published}
	dryRun := false
	cmd := &cobra.Command{
		Use:   "republish",
		Short: "Publish old rows once more, marked as repetitions",
		Long: "Republish publishes rows again that were published and not yet pruned, for example after a bug\n" +
			"in a consumer. Each message keeps its id and carries x-holdfast-outbox-repeat. Every consumer of\n" +
			"the event gets it again, and one with an inbox treats it as a duplicate. Expired rows are left\n" +
			"out.\n\n" +
			"Give --since, and --type or --destination or both. Only --destination finds rows without a type.",
		Example: "  holdfast outbox republish --type orders.placed.v1 --since 2h\n  holdfast outbox republish --destination shop --since 2h",
		Args:    cmdutil.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := checkRepublishFilter(filter, cmd.Flags().Changed("type")); err != nil {
				return err
			}
			return db.WithTables(cmd.Context(), r, func(s app.Store) error {
				rows, err := s.List(cmd.Context(), filter)
				if err != nil {
					return err
				}
				if len(rows) == filter.Limit {
					r.Notef("these are the first %d only, and a second run would take the same ones: raise --limit", filter.Limit)
				}
				if len(rows) == 0 && filter.Type != "" {
					r.Notef("no such row has this type. To select rows without a type, give --destination in place of --type")
				}
				rows = slices.DeleteFunc(rows, func(row store.Row) bool { return !row.Expires.IsZero() && row.Expires.Before(r.Now()) })
				if dryRun {
					if err := showRows(r, rows); err != nil {
						return err
					}
					r.Notef("dry run: would publish %s again", textfmt.Count(len(rows), "row"))
					return nil
				}
				r.Notef("publishing %s of the last %v again", textfmt.Count(len(rows), "row"), filter.Since)
				if err := r.Confirm(cmd.Context(), "Publish %s again, to every consumer of %s?", textfmt.Count(len(rows), "row"), describeRepublished(filter)); err != nil {
					return err
				}
				n, err := changeListed(cmd.Context(), rows, s.Republish)
				if err != nil {
					return err
				}
				return r.PrintResult(rowsResult{"result", "republished", n, len(rows) - n},
					fmt.Sprintf("%s will be published again%s", textfmt.Count(n, "row"), movedMeanwhileSuffix(len(rows)-n)), len(rows)-n, 0)
			})
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&filter.Type, "type", "", "only rows with this event `TYPE`")
	addDestination(cmd, &filter.Destination, &filter.NoDestination)
	flags.DurationVar(&filter.Since, "since", 0, "only rows written within this `AGE`, such as 90s or 2h")
	flags.IntVar(&filter.Limit, "limit", defaultChangeLimit, "at most `N` rows, the oldest first")
	flags.BoolVar(&dryRun, "dry-run", false, "list the rows and change nothing")
	return cmd
}

// checkRepublishFilter demands a type or a destination, and a time. It refuses an empty --type even if there is a
// destination, because an unset shell variable would otherwise select every type.
func checkRepublishFilter(f store.Filter, typeGiven bool) error {
	switch {
	case typeGiven && f.Type == "":
		return cmdutil.Usagef("--type is empty. To select rows without a type, give --destination in place of it")
	case f.Type == "" && f.Destination == "" && !f.NoDestination, f.Since <= 0, f.Limit < 1:
		return cmdutil.Usagef("which rows? Give the event's --type or its --destination, and --since for how far to go back; --limit must be a number of rows")
	}
	return nil
}

// describeRepublished ends the question "Publish 3 rows again, to every consumer of".
func describeRepublished(f store.Filter) string {
	switch {
	case f.Type != "":
		return f.Type
	case f.NoDestination: // the default exchange
		return "the queues that their keys name"
	}
	return f.Destination
}

func (f *rearmFlags) add(cmd *cobra.Command) {
	f.selector.addFilters(cmd)
	cmd.Flags().BoolVar(&f.all, "all", false, "take all failed rows; without it, name ids or a filter")
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "list the rows and change nothing")
}

func (f *rearmFlags) release(ctx context.Context, r *cmdutil.Runtime, s store.Outbox, filter store.Filter) error {
	filter.Holding = true // only the rows behind which others wait
	rows, err := s.List(ctx, filter)
	if err != nil {
		return err
	}
	if len(rows) == filter.Limit {
		r.Notef("these are the first %d only: see --limit, or run it again", filter.Limit)
	}
	if f.dryRun {
		if err := showRows(r, rows); err != nil {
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
	n, err := changeListed(ctx, rows, s.Release)
	if err != nil {
		return err
	}
	return r.PrintResult(rowsResult{"result", "released", n, len(rows) - n},
		fmt.Sprintf("released %s%s", textfmt.Count(n, "row"), movedMeanwhileSuffix(len(rows)-n)), len(rows)-n, len(filter.IDs)-len(rows))
}

func (f *rearmFlags) filter(ids []string) (store.Filter, error) {
	f.selector.state = string(store.Failed)
	filter, err := f.selector.filter(ids)
	switch {
	case err != nil:
		return filter, err
	case len(ids) == 0 && !f.selector.hasFilter() && !f.all:
		return filter, cmdutil.Usagef("which rows? Name their ids, give a filter (--class, --destination, --type, --older-than), or --all")
	}
	return filter, nil
}

func (f *rearmFlags) rearm(ctx context.Context, r *cmdutil.Runtime, s store.Outbox, filter store.Filter) error {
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
		if err := showRows(r, rows); err != nil {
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
	n, err := changeListed(ctx, rows, s.Rearm)
	if err != nil {
		return err
	}
	return r.PrintResult(rowsResult{"result", "rearmed", n, len(rows) - n},
		fmt.Sprintf("armed %s again%s", textfmt.Count(n, "row"), movedMeanwhileSuffix(len(rows)-n)), len(rows)-n, len(filter.IDs)-len(rows))
}

// changeBatch is how many rows one transaction changes.
const changeBatch = 1000

// changeListed applies change to the rows that the operator has agreed to, by their ids, and returns how many it has
// changed. The original filter would select other rows by now, because ages move on while a person reads the question.
func changeListed(ctx context.Context, rows []store.Row, change func(context.Context, store.Filter) (int, error)) (int, error) {
	changed := 0
	for batch := range slices.Chunk(rows, changeBatch) {
		f := store.Filter{Limit: len(batch)}
		for i := range batch {
			f.IDs = append(f.IDs, batch[i].ID)
		}
		n, err := change(ctx, f)
		if err != nil {
			return changed, fmt.Errorf("after %d of %s: %w", changed, textfmt.Count(len(rows), "row"), err)
		}
		changed += n
	}
	return changed, nil
}

// rowsResult is the result of a change in --output json. Moved counts the rows that were changed or removed, and Left
// the selected ones that were not.
type rowsResult struct {
	Type  string `json:"type"` // always "result"
	Verb  string `json:"verb"`
	Moved int    `json:"moved"`
	Left  int    `json:"left"`
}

// movedMeanwhileSuffix mentions the n listed rows that the command did not change, because their state had changed
// since.
func movedMeanwhileSuffix(n int) string {
	if n <= 0 {
		return ""
	}
	return fmt.Sprintf("; %d moved meanwhile", n)
}
