package outboxcmd

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

// NewOutbox returns the command holdfast outbox. An outbox is a table of messages that a service writes in its own
// transactions, and that a relay then publishes.
func NewOutbox(r *cmdutil.Runtime) *cobra.Command {
	var db cmdutil.StoreFlags
	cmd := &cobra.Command{
		Use:   "outbox",
		Short: "Show what waits in an outbox and what failed; publish failed rows again, remove old ones",
		Args:  cmdutil.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	db.Add(cmd)
	cmd.AddCommand(newOutboxStatus(r, &db), newOutboxList(r, &db), newOutboxShow(r, &db), newOutboxRearm(r, &db),
		newOutboxRelease(r, &db), newOutboxRepublish(r, &db), newOutboxMove(r, &db), newOutboxPrune(r, &db))
	return cmd
}

func newOutboxList(r *cmdutil.Runtime, db *cmdutil.StoreFlags) *cobra.Command {
	var selector rowFlags
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List failed rows, or those with another --state, in the order of publishing",
		Example: "  holdfast outbox list --class unrouted\n  holdfast outbox list --state pending --destination shop",
		Args:    cmdutil.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			filter, err := selector.filter(nil)
			if err != nil {
				return err
			}
			return db.WithTables(cmd.Context(), r, func(s app.Store) error {
				if r.CSV() { // has all rows, unless the user has typed --limit
					return writeRowsCSV(cmd.Context(), r, s, filter, cmdutil.GivenLimit(cmd, filter.Limit))
				}
				rows, err := s.List(cmd.Context(), filter)
				if err != nil {
					return err
				}
				if err := printRowList(r, rows); err != nil {
					return err
				}
				if len(rows) == 0 {
					r.Notef("there is no such row")
				}
				if len(rows) == selector.limit {
					r.Notef("these are the first %d only: see --limit", selector.limit)
				}
				return nil
			})
		},
	}
	selector.add(cmd)
	return cmd
}

func newOutboxShow(r *cmdutil.Runtime, db *cmdutil.StoreFlags) *cobra.Command {
	var onlyBody bool
	cmd := &cobra.Command{
		Use:   "show ID",
		Short: "Show everything about one row",
		Args:  requireOneID,
		RunE: func(cmd *cobra.Command, args []string) error {
			return db.WithTables(cmd.Context(), r, func(s app.Store) error {
				row, err := s.Row(cmd.Context(), args[0])
				if err != nil {
					return err
				}
				row = maskedRow(r, row, onlyBody)
				if onlyBody {
					return r.WriteBody(row.Payload)
				}
				return printRowDetails(r, row)
			})
		},
	}
	cmd.Flags().BoolVar(&onlyBody, "body", false, "write only the payload: the exact bytes, or escaped text on a terminal")
	return cmd
}

func requireOneID(_ *cobra.Command, args []string) error {
	if len(args) != 1 {
		return errors.New("this needs one id, as 'list' shows it")
	}
	return nil
}
