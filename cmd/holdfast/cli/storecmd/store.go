package storecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/plancmd"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
)

// NewStore returns the command holdfast store, which maintains the database into which holdfast serve moves failed
// messages.
func NewStore(r *cmdutil.Runtime) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "store",
		Short: "Check and maintain the failure store",
		Args:  cmdutil.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newStoreStatus(r), newStoreReread(r), newGiveBack(r), newRescue(r), newStoreMigrate(r), newDeclareRestore(r), newDismissRestore(r))
	return cmd
}

func newStoreStatus(r *cmdutil.Runtime) *cobra.Command {
	var db storesession.Flags
	var recount bool
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the counters, the queues and the open plans; exit code 1 if something needs attention",
		Args:  cmdutil.NoArgs,
		RunE: db.RunE(r, func(ctx context.Context, session *storesession.Session, _ []string) error {
			problems := session.Problems()
			if recount {
				store, err := session.Database("--recount", "Leave it out") // through a console, an error with this advice
				if err != nil {
					return err
				}
				differences, err := store.Recount(ctx)
				if err != nil {
					return err
				}
				problems = append(problems, differences...)
				if len(differences) == 0 {
					defer session.Notef("the rows agree with the counters") // after the status
				}
			}
			printStatus(session, problems)
			session.WarnOfLeftOut() // of failed messages that the store does not have
			if len(problems) > 0 {
				return cmdutil.Incomplete(strings.Join(problems, "\n"))
			}
			return nil
		}),
	}
	db.Add(cmd)
	cmd.Flags().BoolVar(&recount, "recount", false, "also count the rows, and compare them with the counters; about a second for a million")
	return cmd
}

func newStoreReread(r *cmdutil.Runtime) *cobra.Command {
	var db storesession.Flags
	var why string
	cmd := &cobra.Command{
		Use:   "reread",
		Short: "Group and index all messages again, by the rules of this version; their states stay",
		Args:  cmdutil.NoArgs,
		RunE: db.RunE(r, func(ctx context.Context, session *storesession.Session, _ []string) error {
			store, err := session.Database("store reread", "")
			if err != nil {
				return err
			}
			// Reread only requests the work, and CatchUp does it.
			if err := store.Reread(ctx, session.AuditAction(why)); err != nil {
				return err
			}
			session.Notef("reading all messages again; if you stop this command, holdfast serve does the rest")
			if err := store.CatchUp(ctx); err != nil {
				return err
			}
			return session.ReportAction("reread", "", "all messages were read again")
		}),
	}
	db.Add(cmd)
	cmdutil.AddWhy(cmd, &why)
	return cmd
}

func newStoreMigrate(r *cmdutil.Runtime) *cobra.Command {
	db := storesession.Flags{OnlyStates: true} // the file of a serve that only watches needs it too
	cmd := &cobra.Command{
		Use:     "migrate",
		Example: "  holdfast store migrate",
		Short:   "Update the failure store to this release's version, as serve does when it starts",
		Long: "Store migrate updates the failure store to this release's version, in one transaction. Serve does the\n" +
			"same when it starts. So you need this command only if the role of serve may not migrate, or to use the\n" +
			"store before serve runs, as after a restore. Older releases cannot use the store afterwards, so stop\n" +
			"their serves first. For the outbox and the inbox, use holdfast migrate.",
		Args: cmdutil.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			session, err := db.Connect(cmd.Context(), r)
			if err != nil {
				return err
			}
			defer session.Close()
			return migrate(cmd.Context(), session)
		},
	}
	db.Add(cmd)
	return cmd
}

func migrate(ctx context.Context, session *storesession.Session) error {
	store, err := session.Database("store migrate", "")
	if err != nil {
		return err
	}
	switch err := store.Check(ctx); {
	case err == nil:
		return session.ReportAction("migrate", "", "nothing was changed: the failure store is up to date")
	case !errors.Is(err, failuredb.ErrNotMigrated): // a mistyped database must not get a new, empty store
		return err
	}
	if err := store.Migrate(ctx); err != nil {
		return err
	}
	return session.ReportAction("migrate", "", fmt.Sprint("the failure store was migrated to version ", failuredb.Version))
}

func printStatus(session *storesession.Session, problems []string) {
	if session.JSON() {
		session.EmitIfJSON(session.StatusLine(problems))
		return
	}
	session.Printf("%s", session.CountersText())
	session.Printf("Policy: %s.", session.Snapshot.Policy)
	if n := session.Snapshot.SecretsDropped; n > 0 {
		session.Printf("Messages dropped by sensitive_keys: %d.", n)
	}
	if session.Snapshot.Served {
		session.Printf("holdfast serve last reported %s.", session.Ago(session.Snapshot.ServedAt)) // it may have stopped since
	}
	t := render.Table{Headers: []string{"BROKER", "TAKEN FROM", " FAILED", "STORING"}}
	for _, p := range session.Snapshot.Places { // the failure queues from which the store takes messages, or once did
		storing := "off"
		if p.Drained {
			storing = cmp.Or(p.Trouble, "works")
		}
		t.AddRow(p.Broker, p.Queue, fmt.Sprintf("%7s", textfmt.Number(session.Snapshot.WaitingIn(p))), storing)
	}
	session.Printf("")
	session.PrintRows(t)
	plancmd.PrintOpenPlans(session)
}
