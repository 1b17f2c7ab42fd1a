package cli

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/failures"
)

func newAudit(r *root) *cobra.Command {
	var db deskFlags
	var page pageFlags
	var f failures.AuditFilter
	var since string
	cmd := &cobra.Command{
		Use:     "audit",
		Short:   "Show who did what in the failure store, and why; the newest first",
		Example: "  holdfast audit --since 24h\n  holdfast audit --plan 42",
		Args:    noArgs,
		RunE: db.run(r, func(ctx context.Context, d *desk, _ []string) (err error) {
			if since != "" {
				if f.Since, err = failures.ParseTime(since, d.status.At); err != nil {
					return err
				}
			}
			events, err := d.Audit(ctx, f, page.Paging)
			if err != nil {
				return err
			}
			if d.listEvents(events.Items); len(events.Items) == 0 {
				d.say("no action matches")
			}
			page.more(d, events.Next, "audit", "",
				slices.Concat(option("actor", f.Actor), option("plan", unlessZero("", f.Plan)), option("group", f.Group), option("since", since))...)
			return nil
		}),
	}
	db.add(cmd)
	page.add(cmd, 50)
	flags := cmd.Flags()
	flags.StringVar(&f.Actor, "actor", "", "only the actions of this `NAME`; the store itself is called holdfast")
	flags.Int64Var(&f.Plan, "plan", 0, "only the actions on this `PLAN`")
	flags.StringVar(&f.Group, "group", "", "only the actions on this `GROUP`, and on plans with its messages")
	flags.StringVar(&since, "since", "", "only actions since this `TIME`: 90m, 3d, 2026-12-17 or 2026-12-17T03:00:00Z")
	return cmd
}

func (d *desk) listEvents(events []failures.Event) {
	t := table{heads: []string{"TIME", "WHO", "WHAT", "ON", "COUNT", "WHY"}}
	for _, e := range events {
		d.object(struct {
			tagged
			failures.Event
		}{tagged{"event"}, e})
		if e.Detail != "" && !strings.HasPrefix(e.Detail, "hash ") { // a plan has one hash, and plan show prints it
			e.Why = strings.TrimSpace(e.Why + " (" + e.Detail + ")")
		}
		t.add(stamp(e.At), e.Actor, e.Action, unlessZero("plan ", e.Plan)+unlessZero("group ", e.Group), unlessZero("", e.Count), e.Why)
	}
	defer func(width int) { d.Width = width }(d.Width)
	d.Width = 0 // people come here for the reason, so it is never cut
	d.rows(t)
}

// history ends the page of a group or a message.
func (d *desk) history(events []failures.Event) {
	if !d.json() {
		defer d.say("")
		if len(events) > 0 {
			d.print("")
		}
	}
	d.listEvents(events)
}
