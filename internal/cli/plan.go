package cli

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/english"
)

// planVerbs makes the commands below plan.
type planVerbs struct {
	r     *root
	db    deskFlags
	why   string
	watch time.Duration
}

func newPlan(r *root) *cobra.Command {
	v := &planVerbs{r: r}
	cmd := &cobra.Command{
		Use:   "plan",
		Short: "Replay or discard a fixed set of stored messages, with a preview and a trial",
		Long: "A plan replays or discards a fixed set of messages of the failure store. It does nothing until you\n" +
			"start it. A replay tries one message first, and stops by itself if that fails.",
		Example: "  holdfast plan new group:5b0c --why 'the bank is back'\n  holdfast plan start 42 --watch",
		Args:    noArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	v.db.add(cmd)
	cmd.AddCommand(newPlanNew(r, &v.db), v.list(), v.show(), v.start(), v.approve(), v.rate(), v.undo(),
		v.halt("pause PLAN", "Pause a plan within a second; start continues it", failures.Plans.Pause),
		v.halt("cancel PLAN", "End a plan within a second; messages that it has not reached keep waiting", failures.Plans.Cancel))
	return cmd
}

// on makes a command whose first operand is a plan.
func (v *planVerbs) on(use, short string, do func(ctx context.Context, p *planView, args []string) error) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Args: operands(1),
		RunE: v.db.run(v.r, func(ctx context.Context, d *desk, args []string) error {
			id, err := strconv.ParseInt(args[0], 10, 32)
			if err != nil {
				return usagef("name a plan by its number: %s", d.command("plan list", ""))
			}
			if v.watch < 0 {
				return usagef("--watch must be a duration, such as 5m, not %v", v.watch)
			}
			p := &planView{desk: d, plan: failures.Plan{ID: id}}
			if err := p.refresh(ctx); err != nil {
				return err
			}
			return do(ctx, p, args)
		}),
	}
}

func (v *planVerbs) logged(cmd *cobra.Command) *cobra.Command {
	addWhy(cmd, &v.why)
	return cmd
}

func (v *planVerbs) watched(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().DurationVar(&v.watch, "watch", 0, "follow the plan, and report its results in the output and the exit code; give up after this `TIME` without progress")
	cmd.Flags().Lookup("watch").NoOptDefVal = defaultWait.String()
	return cmd
}

func (v *planVerbs) list() *cobra.Command {
	var page pageFlags
	cmd := &cobra.Command{
		Use: "list", Short: "List plans, the newest first", Args: noArgs,
		RunE: v.db.run(v.r, func(ctx context.Context, d *desk, _ []string) error {
			plans, err := d.Plans.List(ctx, page.Paging)
			if err != nil {
				return err
			}
			if d.listPlans(plans.Items); len(plans.Items) == 0 {
				d.say("there are no plans: holdfast plan new makes one")
			}
			page.more(d, plans.Next, "plan list", "")
			return nil
		}),
	}
	page.add(cmd, 20)
	return cmd
}

func (v *planVerbs) show() *cobra.Command {
	var page pageFlags
	var each, troubled, body bool
	cmd := v.watched(v.on("show PLAN", "Show what a plan will do, or what it has done", func(ctx context.Context, p *planView, _ []string) error {
		switch {
		case each || troubled:
			return p.listItems(ctx, troubled, page)
		case body && p.plan.Edit == nil:
			return usagef("plan %d has no edited body", p.plan.ID)
		case body:
			return p.writeBody(p.plan.Edit.Body)
		}
		return p.report(ctx, v.watch)
	}))
	page.add(cmd, 50)
	cmd.Flags().BoolVar(&each, "messages", false, "list what became of each message")
	cmd.Flags().BoolVar(&troubled, "troubled", false, "list only the messages that were refused, have failed or were in doubt")
	cmd.Flags().BoolVar(&body, "body", false, "write only the whole body of its edit or answer")
	cmd.MarkFlagsMutuallyExclusive("messages", "watch", "body")
	cmd.MarkFlagsMutuallyExclusive("troubled", "watch", "body")
	return cmd
}

func (v *planVerbs) start() *cobra.Command {
	return v.logged(v.watched(v.on("start PLAN", "Start a plan, or continue one that is paused or has stopped", func(ctx context.Context, p *planView, _ []string) error {
		if err := p.confirm(ctx, "Start %s (%s: %q)?", p.name(), p.plan.Author, p.plan.Why); err != nil {
			return err
		}
		if err := p.Plans.Start(ctx, p.plan.ID, p.act(v.why)); err != nil {
			return err
		}
		return p.started(ctx, v.watch)
	})))
}

func (v *planVerbs) approve() *cobra.Command {
	var hash string
	cmd := v.logged(v.watched(v.on("approve PLAN", "Approve someone else's plan, which starts it", func(ctx context.Context, p *planView, _ []string) error {
		if hash == "" && p.plan.Stage == failures.Asked {
			if err := p.show(ctx); err != nil {
				return err
			}
			if !p.StdinTerminal || p.yes { // nobody has read it yet
				return usagef("nothing was approved. Read the plan, then: %s", p.verb("approve", "--hash", p.plan.Hash))
			}
			if err := p.confirm(ctx, "Approve and start it?"); err != nil {
				return err
			}
			hash = p.plan.Hash
		}
		if err := p.Plans.Approve(ctx, p.plan.ID, hash, p.act(v.why)); err != nil {
			return err
		}
		return p.started(ctx, v.watch)
	})))
	cmd.Flags().StringVar(&hash, "hash", "", "the `HASH` that plan show printed; without it, approve shows the plan and asks")
	return cmd
}

func (v *planVerbs) halt(use, short string, do func(failures.Plans, context.Context, int64, failures.Act) error) *cobra.Command {
	return v.logged(v.on(use, short, func(ctx context.Context, p *planView, _ []string) error {
		if err := do(p.Plans, ctx, p.plan.ID, p.act(v.why)); err != nil {
			return err
		}
		return p.report(ctx, 0)
	}))
}

func (v *planVerbs) rate() *cobra.Command {
	cmd := v.logged(v.on("rate PLAN N", "Let a plan send at most N messages a second; 0 is no limit", func(ctx context.Context, p *planView, args []string) error {
		rate, err := strconv.ParseFloat(args[1], 64)
		if err != nil {
			return usagef("a rate is a number of messages a second, such as 50")
		}
		if err := p.Plans.SetRate(ctx, p.plan.ID, rate, p.act(v.why)); err != nil {
			return err
		}
		return p.report(ctx, 0)
	}))
	cmd.Args = operands(2)
	return cmd
}

func (v *planVerbs) undo() *cobra.Command {
	return v.logged(v.on("undo PLAN", "Undo a discard: its messages wait again", func(ctx context.Context, p *planView, _ []string) error {
		n, err := p.Plans.Undo(ctx, p.plan.ID, p.act(v.why))
		if err != nil {
			return err
		}
		p.say("brought back %s", english.Amount(n, "message"))
		if err := p.report(ctx, 0); err != nil {
			return err
		}
		if gone := p.plan.Fates[failures.Discarded]; gone > 0 {
			return incomplete(fmt.Sprintf("retention has already removed %s: %s", english.Amount(gone, "message"), p.command("audit --actor holdfast", "")))
		}
		return nil
	}))
}
