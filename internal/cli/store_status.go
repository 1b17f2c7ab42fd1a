package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/english"
)

func newStore(r *root) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "store",
		Short: "Check and maintain the failure store",
		Args:  noArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newStoreStatus(r), newStoreReread(r), newGiveBack(r), newRescue(r))
	return cmd
}

func newStoreStatus(r *root) *cobra.Command {
	var db deskFlags
	var recount bool
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the books, the queues and the open plans; exit code 1 if something needs attention",
		Args:  noArgs,
		RunE: db.run(r, func(ctx context.Context, d *desk, _ []string) error {
			troubles := d.troubles()
			if recount {
				differences, err := d.Recount(ctx)
				if err != nil {
					return err
				}
				if troubles = append(troubles, differences...); len(differences) == 0 {
					defer d.say("the rows agree with the books")
				}
			}
			d.showStatus(troubles)
			if len(troubles) > 0 {
				return incomplete(strings.Join(troubles, "\n"))
			}
			return nil
		}),
	}
	db.add(cmd)
	cmd.Flags().BoolVar(&recount, "recount", false, "also count the rows, and compare them with the books; about a second for a million")
	return cmd
}

func newStoreReread(r *root) *cobra.Command {
	var db deskFlags
	var why string
	cmd := &cobra.Command{
		Use:   "reread",
		Short: "Group and index all messages again, by the rules of this version; their states stay",
		Args:  noArgs,
		RunE: db.run(r, func(ctx context.Context, d *desk, _ []string) error {
			if err := d.Reread(ctx, d.act(why)); err != nil {
				return err
			}
			d.say("reading all messages again; if you stop this command, holdfast serve does the rest")
			if err := d.CatchUp(ctx); err != nil {
				return err
			}
			return d.did("reread", "", "all messages were read again")
		}),
	}
	db.add(cmd)
	addWhy(cmd, &why)
	return cmd
}

type storeStatusLine struct {
	tagged
	failures.Status
	Balanced bool     `json:"balanced"`
	Warnings []string `json:"warnings,omitempty"`
}

func (d *desk) statusLine(troubles []string) storeStatusLine {
	return storeStatusLine{tagged{"status"}, d.status, d.status.Books.Balanced(), troubles}
}

func (d *desk) showStatus(troubles []string) {
	if d.json() {
		d.object(d.statusLine(troubles))
		return
	}
	d.print("%s", booksText(d.status.Books))
	d.print("Policy: %s.", d.status.Policy)
	if n := d.status.SecretsDropped; n > 0 {
		d.print("Messages dropped by sensitive_keys: %d.", n)
	}
	if d.status.Served {
		d.print("holdfast serve last reported %s.", d.ago(d.status.ServedAt)) // it may have stopped since
	}
	t := table{heads: []string{"BROKER", "TAKEN FROM", "WAITING", "INGEST"}}
	for _, p := range d.status.Places {
		ingest := "off"
		if p.Drained {
			ingest = cmp.Or(p.Trouble, "works")
		}
		t.add(p.Broker, p.Queue, fmt.Sprintf("%7s", english.Figure(d.status.WaitingIn(p))), ingest)
	}
	d.print("")
	d.rows(t)
	d.openPlans()
}

func (d *desk) openPlans() {
	if len(d.status.Plans) > 0 {
		d.print("")
		d.listPlans(d.status.Plans)
	}
}

func booksText(b failures.Books) string {
	parts := withCount(withCount(stateCounts(b.States), "unread", b.Unread), "removed", b.Removed)
	verdict := "It balances."
	if !b.Balanced() {
		verdict = "It does NOT balance."
	}
	return fmt.Sprintf("Store: arrived %s = %s. %s", english.Figure(b.Arrived), cmp.Or(strings.Join(parts, " + "), "0"), verdict)
}

// troubles says why the store may not show the whole truth, or will lose something.
func (d *desk) troubles() (all []string) {
	for _, trouble := range d.status.Troubles() {
		all = append(all, printable(trouble))
	}
	return all
}

// caveats ends a list with all that may be missing from it.
func (d *desk) caveats() {
	if n := d.status.Books.Unread; n > 0 {
		d.warn("this leaves out %s that the store has not read yet", english.Amount(n, "new message"))
	}
	for _, trouble := range d.troubles() {
		d.warn("%s", trouble)
	}
}
