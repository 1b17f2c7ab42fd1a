package storecmd

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/csvlist"
)

// NewAudit returns the command holdfast audit.
func NewAudit(r *cmdutil.Runtime) *cobra.Command {
	var db storesession.Flags
	var page storesession.PageFlags
	var f failures.AuditFilter
	var since string
	cmd := &cobra.Command{
		Use:     "audit",
		Short:   "Show who did what in the failure store, and why; the newest first",
		Example: "  holdfast audit --since 24h\n  holdfast audit --plan 42",
		Args:    cmdutil.NoArgs,
		RunE: db.RunE(r, func(ctx context.Context, session *storesession.Session, _ []string) (err error) {
			if since != "" {
				if f.Since, err = failures.ParseTime(since, session.Snapshot.At); err != nil {
					return err
				}
			}
			if session.CSV() {
				return writeAuditCSV(ctx, session, f, page.Given) // Given is 0, for all rows, unless --limit was typed
			}
			events, err := session.Audit(ctx, f, page.Paging)
			if err != nil {
				return err
			}
			session.ListEvents(events.Items)
			if len(events.Items) == 0 {
				session.Notef("no action matches")
			}
			sameFlags := slices.Concat(
				cmdutil.FlagArgs("actor", f.Actor), cmdutil.FlagArgs("plan", render.UnlessZero("", f.Plan)),
				cmdutil.FlagArgs("group", f.Group), cmdutil.FlagArgs("since", since))
			page.SuggestNextPage(session, events.Next, "audit", "", sameFlags...)
			return nil
		}),
	}
	db.Add(cmd)
	page.Add(cmd, 50)
	flags := cmd.Flags()
	flags.StringVar(&f.Actor, "actor", "", "only the actions of this `NAME`, or else of the names that contain it; the store itself is called holdfast")
	flags.Int64Var(&f.Plan, "plan", 0, "only the actions on this `PLAN`")
	flags.StringVar(&f.Group, "group", "", "only the actions on this `GROUP`, and on plans with its messages")
	flags.StringVar(&since, "since", "", "only actions since this `TIME`: 90m, 3d, 2026-12-17 or 2026-12-17T03:00:00Z")
	return cmd
}

func writeAuditCSV(ctx context.Context, session *storesession.Session, f failures.AuditFilter, limit int) error {
	return session.WriteCSV(limit, func(w *csvlist.Writer) error {
		return csvlist.Audit(w, func(p failures.Paging) (failures.Page[failures.Event], error) { return session.Audit(ctx, f, p) })
	})
}
