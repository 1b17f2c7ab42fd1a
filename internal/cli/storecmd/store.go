package storecmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
)

// NewStore returns the command holdfast store.
func NewStore(r *cmdutil.Runtime) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "store",
		Short: "Check and maintain the failure store",
		Args:  cmdutil.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newStoreStatus(r), newStoreReread(r), newGiveBack(r), newRescue(r))
	return cmd
}

func newStoreStatus(r *cmdutil.Runtime) *cobra.Command {
	var db Flags
	var recount bool
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the counters, the queues and the open plans; exit code 1 if something needs attention",
		Args:  cmdutil.NoArgs,
		RunE: db.RunE(r, func(ctx context.Context, d *Session, _ []string) error {
			troubles := d.problems()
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
			d.showStatus(troubles)
			d.warnOfLeftOut()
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
	var db Flags
	var why string
	cmd := &cobra.Command{
		Use:   "reread",
		Short: "Group and index all messages again, by the rules of this version; their states stay",
		Args:  cmdutil.NoArgs,
		RunE: db.RunE(r, func(ctx context.Context, d *Session, _ []string) error {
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
			return d.reportAction("reread", "", "all messages were read again")
		}),
	}
	db.Add(cmd)
	cmdutil.AddWhy(cmd, &why)
	return cmd
}

type storeStatusLine struct {
	lineType
	failures.Status
	Balanced *bool    `json:"balanced,omitempty"`
	Partial  bool     `json:"partial,omitempty"` // the user has only some queues
	Warnings []string `json:"warnings,omitempty"`
}

func (d *Session) statusLine(troubles []string) storeStatusLine {
	line := storeStatusLine{lineType: lineType{"status"}, Status: d.Snapshot.Status, Partial: !d.Snapshot.Whole, Warnings: troubles}
	if d.Snapshot.Whole {
		line.Balanced = new(d.Snapshot.Books.Balanced())
	}
	return line
}

func (d *Session) showStatus(troubles []string) {
	if d.JSON() {
		d.emitIfJSON(d.statusLine(troubles))
		return
	}
	d.printf("%s", d.countersText())
	d.printf("Policy: %s.", d.Snapshot.Policy)
	if n := d.Snapshot.SecretsDropped; n > 0 {
		d.printf("Messages dropped by sensitive_keys: %d.", n)
	}
	if d.Snapshot.Served {
		d.printf("holdfast serve last reported %s.", d.ago(d.Snapshot.ServedAt)) // it may have stopped since
	}
	t := render.Table{Headers: []string{"BROKER", "TAKEN FROM", "WAITING", "INGEST"}}
	for _, p := range d.Snapshot.Places {
		ingest := "off"
		if p.Drained {
			ingest = cmp.Or(p.Trouble, "works")
		}
		t.AddRow(p.Broker, p.Queue, fmt.Sprintf("%7s", textfmt.Number(d.Snapshot.WaitingIn(p))), ingest)
	}
	d.printf("")
	d.printRows(t)
	d.printOpenPlans()
}

func (d *Session) printOpenPlans() {
	if len(d.Snapshot.Plans) > 0 {
		d.printf("")
		d.listPlans(d.Snapshot.Plans)
	}
}

func (d *Session) countersText() string {
	if !d.Snapshot.Whole {
		return "You see only your queues. The store's counters need a role for all queues."
	}
	b := d.Snapshot.Books
	parts := appendCount(appendCount(stateCounts(b.States), "unread", b.Unread), "removed", b.Removed)
	verdict := "The counters add up."
	if !b.Balanced() {
		verdict = "The counters do NOT add up."
	}
	return fmt.Sprintf("Store: arrived %s = %s. %s", textfmt.Number(b.Arrived), cmp.Or(strings.Join(parts, " + "), "0"), verdict)
}

// problems returns the reasons why the store may be incomplete, or will lose something.
func (d *Session) problems() (all []string) {
	for _, trouble := range d.Snapshot.Troubles {
		all = append(all, render.Printable(trouble))
	}
	return all
}

// WarnIfIncomplete warns of unread messages and of problems that may leave gaps in a list.
func (d *Session) WarnIfIncomplete() {
	if n := d.Snapshot.Books.Unread; n > 0 {
		d.Warnf("this leaves out %s that the store has not read yet", textfmt.Amount(n, "new message"))
	}
	for _, trouble := range d.problems() {
		d.Warnf("%s", trouble)
	}
	d.warnOfLeftOut()
}

func (d *Session) warnOfLeftOut() {
	for _, warning := range d.Snapshot.LeftOut {
		d.Warnf("%s", render.Printable(warning))
	}
}
