package outboxcmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/store"
)

// An outbox keeps its published rows for a while. The command holdfast outbox republish has the relay publish some of
// them once more, as after a bug in a consumer.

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
			return db.WithTables(cmd.Context(), r, func(s app.Store) error { return republish(cmd.Context(), r, s, filter, dryRun) })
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
	hasDestination := f.Destination != "" || f.NoDestination // the latter means the default exchange
	lacksSelection := f.Type == "" && !hasDestination
	switch {
	case typeGiven && f.Type == "":
		return cmdutil.Usagef("--type is empty. To select rows without a type, give --destination in place of it")
	case lacksSelection, f.Since <= 0, f.Limit < 1:
		return cmdutil.Usagef("which rows? Give the event's --type or its --destination, and --since for how far to go back; --limit must be a number of rows")
	}
	return nil
}

func republish(ctx context.Context, r *cmdutil.Runtime, s store.Outbox, filter store.Filter, dryRun bool) error {
	rows, err := s.List(ctx, filter)
	if err != nil {
		return err
	}
	if len(rows) == filter.Limit {
		r.Notef("these are the first %d only, and a second run would take the same ones: raise --limit", filter.Limit)
	}
	if len(rows) == 0 && filter.Type != "" {
		r.Notef("no such row has this type. To select rows without a type, give --destination in place of --type")
	}
	hasExpired := func(row store.Row) bool { return !row.Expires.IsZero() && row.Expires.Before(r.Now()) }
	rows = slices.DeleteFunc(rows, hasExpired)
	if dryRun {
		if err := printRowList(r, rows); err != nil {
			return err
		}
		r.Notef("dry run: would publish %s again", textfmt.Count(len(rows), "row"))
		return nil
	}
	r.Notef("publishing %s of the last %v again", textfmt.Count(len(rows), "row"), filter.Since)
	if err := r.Confirm(ctx, "Publish %s again, to every consumer of %s?", textfmt.Count(len(rows), "row"), describeRepublished(filter)); err != nil {
		return err
	}
	n, err := changeByID(ctx, rows, s.Republish)
	if err != nil {
		return err
	}
	unchanged := len(rows) - n
	text := fmt.Sprintf("%s will be published again%s", textfmt.Count(n, "row"), movedMeanwhileSuffix(unchanged))
	return r.PrintResult(rowsResult{"result", "republished", n, unchanged}, text, unchanged, noneMissing)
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
