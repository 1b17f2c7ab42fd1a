package plancmd

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/storebackend"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// planCommands makes the subcommands of holdfast plan, and holds the flags that they share. A plan is a bulk operation
// on messages in the failure store, such as a replay, which holdfast serve carries out.
type planCommands struct {
	r    *cmdutil.Runtime
	db   storesession.Flags
	why  string        // the reason for the audit log
	wait time.Duration // 0 without --wait
}

// NewPlan returns the command holdfast plan.
func NewPlan(r *cmdutil.Runtime) *cobra.Command {
	c := &planCommands{r: r}
	cmd := &cobra.Command{
		Use:   "plan",
		Short: "Replay or discard a fixed set of stored messages, with a preview and a trial",
		Long: "A plan replays or discards a fixed set of messages of the failure store. It does nothing until you\n" +
			"start it. A replay tries one message first, and stops by itself if that fails.\n\n" +
			"holdfast replay and holdfast discard make and start a plan for you. Use plan new to start it later.",
		Example: "  holdfast plan list\n  holdfast plan new group:5b0c --why 'the bank is back'\n  holdfast plan start 42 --wait",
		Args:    cmdutil.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	c.db.Add(cmd)
	cmd.AddCommand(newPlanNew(r, &c.db), c.list(), c.show(), c.start(), c.edit(), c.approve(), c.rate(), c.undo(), c.deployed(),
		c.stopCommand("pause PLAN", "Pause a plan within a second; start continues it", storebackend.Plans.Pause),
		c.stopCommand("cancel PLAN", "End a plan within a second; messages that it has not reached stay failed", storebackend.Plans.Cancel))
	return cmd
}

// commandOnPlan makes a command whose first operand is the id of a plan. The command loads that plan, and passes it to
// do.
func (c *planCommands) commandOnPlan(use, short string, do func(ctx context.Context, v *View, args []string) error) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Args: storesession.ExactArgs(1),
		RunE: c.db.RunE(c.r, func(ctx context.Context, session *storesession.Session, args []string) error {
			id, err := strconv.ParseInt(args[0], 10, 32)
			if err != nil {
				return cmdutil.Usagef("name a plan by its number: %s", session.Command("plan list", ""))
			}
			if c.wait < 0 {
				return cmdutil.Usagef("--wait must be a duration, such as 5m, not %v", c.wait)
			}
			v := &View{Session: session, Plan: failures.Plan{ID: id}}
			if err := v.refresh(ctx); err != nil {
				return err
			}
			return do(ctx, v, args)
		}),
	}
}

func (c *planCommands) withWhyFlag(cmd *cobra.Command) *cobra.Command {
	cmdutil.AddWhy(cmd, &c.why)
	return cmd
}

func (c *planCommands) withWaitFlag(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().DurationVar(&c.wait, "wait", 0, "follow the plan, and report its results in the output and the exit code; give up after this `TIME` without progress")
	cmd.Flags().Lookup("wait").NoOptDefVal = cmdutil.DefaultWait.String()
	return cmd
}

func (c *planCommands) list() *cobra.Command {
	var page storesession.PageFlags
	cmd := &cobra.Command{
		Use: "list", Short: "List plans, the newest first", Args: cmdutil.NoArgs,
		RunE: c.db.RunE(c.r, func(ctx context.Context, session *storesession.Session, _ []string) error {
			if session.CSV() {
				return writePlansCSV(ctx, session, page.Given)
			}
			plans, err := session.Plans.List(ctx, page.Paging)
			if err != nil {
				return err
			}
			listPlans(session, plans.Items)
			if len(plans.Items) == 0 {
				session.Notef("there are no plans: holdfast replay makes one for stored messages")
			}
			page.SuggestNextPage(session, plans.Next, "plan list", "")
			return nil
		}),
	}
	page.Add(cmd, 20)
	return cmd
}

func (c *planCommands) show() *cobra.Command {
	var page storesession.PageFlags
	var allMessages, troubled, body bool
	cmd := c.withWaitFlag(c.commandOnPlan("show PLAN", "Show what a plan will do, or what it has done", func(ctx context.Context, v *View, _ []string) error {
		switch {
		case v.CSV():
			return writeItemsCSV(ctx, v, troubled, page.Given)
		case allMessages || troubled:
			return v.listItems(ctx, troubled, page)
		case body && v.Plan.Edit == nil:
			return cmdutil.Usagef("plan %d has no edited body", v.Plan.ID)
		case body:
			return writeEditedBody(ctx, v)
		}
		return v.Report(ctx, c.wait)
	}))
	page.Add(cmd, 50)
	cmd.Flags().BoolVar(&allMessages, "messages", false, "list what became of each message")
	cmd.Flags().BoolVar(&troubled, "troubled", false, "list only the messages that were refused, have failed or were in doubt")
	cmd.Flags().BoolVar(&body, "body", false, "write only the whole body of its edit or answer; a console leaves out hidden values")
	cmd.MarkFlagsMutuallyExclusive("messages", "wait", "body")
	cmd.MarkFlagsMutuallyExclusive("troubled", "wait", "body")
	return cmd
}

func (c *planCommands) start() *cobra.Command {
	var options storebackend.StartOptions
	cmd := c.withWhyFlag(c.withWaitFlag(c.commandOnPlan("start PLAN", "Start a plan, or continue one that is paused or has stopped", func(ctx context.Context, v *View, _ []string) error {
		if err := CheckSchedule(options.Schedule); err != nil {
			return err
		}
		conditions := schedulePhrase(options.Schedule)
		if options.DespiteFailures {
			conditions = ", however many fail again"
		}
		// Print the warnings before the question: the preview may have come before serve had checked the target queues.
		if v.StdinTerminal && !v.Yes {
			details, err := v.Plans.Details(ctx, &v.Plan, &v.Snapshot)
			if err != nil {
				return err
			}
			for _, w := range details.Warnings {
				v.Warnf("%s", w)
			}
		}
		if err := v.Confirm(ctx, "Start %s (%s: %q)%s?", v.name(), v.Plan.Author, v.Plan.Why, conditions); err != nil {
			return err
		}
		options.AcceptOverflow = v.confirmationAcceptsOverflow()
		if err := v.Plans.Start(ctx, v.Plan.ID, options, v.AuditAction(c.why)); err != nil {
			return err
		}
		return v.afterStart(ctx, c.wait)
	})))
	cmdutil.AddAcceptRisk(cmd, &options.AcceptRisks)
	cmd.Flags().BoolVar(&options.DespiteFailures, "despite-failures", false, "let a stopped replay send the rest, however many fail again")
	AddScheduleFlags(cmd, &options.Schedule)
	cmd.MarkFlagsMutuallyExclusive("keep-trying", "despite-failures")
	cmd.MarkFlagsMutuallyExclusive("after-release", "despite-failures")
	cmd.MarkFlagsMutuallyExclusive("after-release", "wait")
	return cmd
}

// confirmationAcceptsOverflow reports whether the person, by confirming the start, has also accepted that the replay
// may overflow a queue's length limit. Call it after Confirm. That lets a script pass without a question, so a script
// accepts nothing unless it has given --yes.
func (v *View) confirmationAcceptsOverflow() bool {
	return queues.YesAcceptsOverflow(v.Plan.Risks(&v.Snapshot.Status)) && (v.Yes || v.StdinTerminal)
}

func (c *planCommands) deployed() *cobra.Command {
	cmd := &cobra.Command{
		Use: "deployed QUEUE RELEASE", Short: "Tell scheduled plans that the consumer of a queue runs a new release", Args: storesession.ExactArgs(2),
		RunE: c.db.RunE(c.r, func(ctx context.Context, session *storesession.Session, args []string) error {
			return announceRelease(ctx, session, args[0], args[1])
		}),
	}
	return cmd
}

// announceRelease tells the plans that wait for a new release that the consumer of queue now runs one, which may start
// them. With --broker, it tells only the plans of that broker.
func announceRelease(ctx context.Context, session *storesession.Session, queue, release string) error {
	scope, err := session.Scope.Limit("")
	if err != nil {
		return err
	}
	brokers := scope.Values("broker")
	if len(brokers) == 0 {
		brokers = []string{""} // any broker
	}
	var plans int64
	for _, name := range brokers {
		n, err := session.Plans.AnnounceReleaseIn(ctx, failures.Source{Broker: name, Queue: queue}, release, session.AuditAction(""))
		if err != nil {
			return err
		}
		plans += n
	}
	session.Notef("this release is new for %s", textfmt.Amount(plans, "scheduled plan"))
	return nil
}

func (c *planCommands) approve() *cobra.Command {
	var hash string
	cmd := c.withWhyFlag(c.withWaitFlag(c.commandOnPlan("approve PLAN", "Approve someone else's plan, which starts it", func(ctx context.Context, v *View, _ []string) error {
		// The store demands the plan's hash, which proves that the approver has seen exactly this plan.
		if hash == "" && v.Plan.Stage == failures.Asked {
			if err := v.show(ctx); err != nil {
				return err
			}
			if !v.StdinTerminal || v.Yes { // no question would be asked, so nobody has read the plan yet
				return cmdutil.Usagef("nothing was approved. Read the plan, then: %s", v.subcommand("approve", "--hash", v.Plan.Hash))
			}
			if err := v.Confirm(ctx, "Approve and start it?"); err != nil {
				return err
			}
			hash = v.Plan.Hash
		}
		if err := v.Plans.Approve(ctx, v.Plan.ID, hash, v.AuditAction(c.why)); err != nil {
			return err
		}
		return v.afterStart(ctx, c.wait)
	})))
	cmd.Flags().StringVar(&hash, "hash", "", "the `HASH` that plan show printed; without it, approve shows the plan and asks")
	return cmd
}

// stopCommand makes pause or cancel. do is the method that the command calls.
func (c *planCommands) stopCommand(use, short string, do func(storebackend.Plans, context.Context, int64, failures.Act) error) *cobra.Command {
	return c.withWhyFlag(c.commandOnPlan(use, short, func(ctx context.Context, v *View, _ []string) error {
		if err := do(v.Plans, ctx, v.Plan.ID, v.AuditAction(c.why)); err != nil {
			return err
		}
		return v.Report(ctx, 0)
	}))
}

func (c *planCommands) rate() *cobra.Command {
	cmd := c.withWhyFlag(c.commandOnPlan("rate PLAN N", "Let a plan send at most N messages a second; 0 is no limit", func(ctx context.Context, v *View, args []string) error {
		rate, err := strconv.ParseFloat(args[1], 64)
		if err != nil {
			return cmdutil.Usagef("a rate is a number of messages a second, such as 50")
		}
		if err := v.Plans.SetRate(ctx, v.Plan.ID, rate, v.AuditAction(c.why)); err != nil {
			return err
		}
		return v.Report(ctx, 0)
	}))
	cmd.Args = storesession.ExactArgs(2)
	return cmd
}

func (c *planCommands) undo() *cobra.Command {
	return c.withWhyFlag(c.commandOnPlan("undo PLAN", "Undo a discard: its messages can be replayed again", func(ctx context.Context, v *View, _ []string) error {
		n, err := v.Plans.Undo(ctx, v.Plan.ID, v.AuditAction(c.why))
		if err != nil {
			return err
		}
		v.Notef("brought back %s", textfmt.Amount(n, "message"))
		if err := v.Report(ctx, 0); err != nil {
			return err
		}
		// A message that still counts as discarded was no longer there to bring back.
		if gone := v.Plan.Fates[failures.Discarded]; gone > 0 {
			return cmdutil.Incomplete(fmt.Sprintf("retention has already removed %s: %s", textfmt.Amount(gone, "message"), v.Command("audit --actor holdfast", "")))
		}
		return nil
	}))
}
