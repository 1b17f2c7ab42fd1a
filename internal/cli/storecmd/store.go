package storecmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/plancmd"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
)

// NewStore returns the command holdfast store.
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
		RunE: db.RunE(r, func(ctx context.Context, d *storesession.Session, _ []string) error {
			troubles := d.Problems()
			if recount {
				store, err := d.Database("--recount", "Leave it out")
				if err != nil {
					return err
				}
				differences, err := store.Recount(ctx)
				if err != nil {
					return err
				}
				troubles = append(troubles, differences...)
				if len(differences) == 0 {
					defer d.Notef("the rows agree with the counters")
				}
			}
			showStatus(d, troubles)
			d.WarnOfLeftOut()
			if d.Snapshot.MigrationPending {
				d.Notef("%s", failuredb.PendingMigration)
			}
			if len(troubles) > 0 {
				return cmdutil.Incomplete(strings.Join(troubles, "\n"))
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
		RunE: db.RunE(r, func(ctx context.Context, d *storesession.Session, _ []string) error {
			store, err := d.Database("store reread", "")
			if err != nil {
				return err
			}
			if err := store.Reread(ctx, d.AuditAction(why)); err != nil {
				return err
			}
			d.Notef("reading all messages again; if you stop this command, holdfast serve does the rest")
			if err := store.CatchUp(ctx); err != nil {
				return err
			}
			return d.ReportAction("reread", "", "all messages were read again")
		}),
	}
	db.Add(cmd)
	cmdutil.AddWhy(cmd, &why)
	return cmd
}

func newStoreMigrate(r *cmdutil.Runtime) *cobra.Command {
	var db storesession.Flags
	cmd := &cobra.Command{
		Use:     "migrate",
		Example: "  holdfast store migrate",
		Short:   "Add this release's tables to the store, if the role of serve may not; running serves go on",
		Long: "Store migrate adds this release's tables to the failure store. You need it only if the role of serve\n" +
			"may not create tables. Running serves go on. For the outbox and the inbox, use holdfast migrate.",
		Args: cmdutil.NoArgs,
		RunE: db.RunE(r, func(ctx context.Context, d *storesession.Session, _ []string) error {
			store, err := d.Database("store migrate", "")
			if err != nil {
				return err
			}
			before, err := store.BriefStatus(ctx)
			if err != nil {
				return err
			}
			if !before.MigrationPending {
				return d.ReportAction("migrate", "", "nothing was changed: the failure store is up to date")
			}
			if err := store.Migrate(ctx); err != nil {
				return err
			}
			status, err := store.BriefStatus(ctx)
			if err != nil {
				return err
			}
			if status.MigrationPending {
				return cmdutil.Incomplete("the database has refused the migration: use a role that may create tables in the store's schema")
			}
			return d.ReportAction("migrate", "", "this release's tables were added: the failure store is up to date")
		}),
	}
	db.Add(cmd)
	return cmd
}

func showStatus(d *storesession.Session, troubles []string) {
	if d.JSON() {
		d.EmitIfJSON(d.StatusLine(troubles))
		return
	}
	d.Printf("%s", d.CountersText())
	d.Printf("Policy: %s.", d.Snapshot.Policy)
	if n := d.Snapshot.SecretsDropped; n > 0 {
		d.Printf("Messages dropped by sensitive_keys: %d.", n)
	}
	if d.Snapshot.Served {
		d.Printf("holdfast serve last reported %s.", d.Ago(d.Snapshot.ServedAt)) // it may have stopped since
	}
	t := render.Table{Headers: []string{"BROKER", "TAKEN FROM", " FAILED", "STORING"}}
	for _, p := range d.Snapshot.Places {
		ingest := "off"
		if p.Drained {
			ingest = cmp.Or(p.Trouble, "works")
		}
		t.AddRow(p.Broker, p.Queue, fmt.Sprintf("%7s", textfmt.Number(d.Snapshot.WaitingIn(p))), ingest)
	}
	d.Printf("")
	d.PrintRows(t)
	plancmd.PrintOpenPlans(d)
}
