package plancmd

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// These subcommands of holdfast plan change the course of a plan, a bulk replay or discard of stored messages. They
// record the change in the failure store, where holdfast serve, which sends the messages, finds it.

func (c *planCommands) start() *cobra.Command {
	var options storebackend.StartOptions
	cmd := c.withWhyFlag(c.withWaitFlag(c.commandOnPlan("start PLAN", "Start a plan, or continue one that is paused or has stopped", func(ctx context.Context, v *View, _ []string) error {
		if err := CheckSchedule(options.Schedule); err != nil {
			return err
		}
		conditions := schedulePhrase(options.Schedule)
		if options.DespiteFailures { // excludes the flags of a schedule, so conditions was empty
			conditions = ", however many fail again"
		}
		if v.Plan.Kind == failures.Discard && v.Plan.OnCopy {
			conditions = ", which cannot be undone"
		}
		if risk, lacksYes := v.unconfirmedLimits(); lacksYes && !slices.Contains(options.AcceptRisks, string(risk.Code)) {
			return &moves.RefusedError{Risk: risk}
		}
		if err := v.warnBeforeStart(ctx, &options); err != nil {
			return err
		}
		if err := v.Confirm(ctx, "Start %s%s (%s: %q)%s?", v.name(), v.queuesPhrase(nil), v.Plan.Author, v.Plan.Why, cmdutil.RatePhrase(v.Plan.Rate)+conditions); err != nil {
			return err
		}
		options.AcceptOverflow = v.confirmationAcceptsOverflow()
		options.AcceptRisks = append(options.AcceptRisks, v.confirmedRisks()...)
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

// warnBeforeStart prints the warnings before the question: the preview may have come before serve had checked the target
// queues. It fails if the plan would send nothing.
func (v *View) warnBeforeStart(ctx context.Context, options *storebackend.StartOptions) error {
	if v.StdinTerminal && !v.Yes {
		details, err := v.Plans.Details(ctx, &v.Plan, &v.Snapshot)
		if err != nil {
			return err
		}
		for _, w := range details.Warnings {
			v.Warnf("%s", w)
		}
	}
	if slices.Contains(options.AcceptRisks, string(queues.Superseded)) {
		return nil
	}
	v.warnOfSuperseded(ctx, &cmdutil.ManagementFlags{})
	return v.refuseIfAllSuperseded(options.Schedule)
}

// confirmationAcceptsOverflow reports whether the person, by confirming the start, has also accepted that the replay
// may overflow a queue's length limit. Call it after Confirm has succeeded. Confirm asks a script no question, so a
// script accepts the risk only with --yes.
func (v *View) confirmationAcceptsOverflow() bool {
	hasConfirmed := v.Yes || v.StdinTerminal
	return queues.YesAcceptsOverflow(v.Plan.Risks(&v.Snapshot.Status)) && hasConfirmed
}

// unconfirmedLimits returns the risk that the limits of a target are unknown, if nobody can be asked about it.
func (v *View) unconfirmedLimits() (queues.Risk, bool) {
	risk, isUnchecked := queues.Unchecked(v.Plan.Risks(&v.Snapshot.Status))
	return risk, isUnchecked && !v.Yes && !v.StdinTerminal
}

// confirmedRisks returns the codes that the person has accepted by confirming the start. Without them, serve would stop
// the plan. --yes also answers for a check that serve has not finished, as when a management API does not respond.
func (v *View) confirmedRisks() []string {
	_, wasShown := queues.Unchecked(v.Plan.Risks(&v.Snapshot.Status))
	isPending := v.Snapshot.Served && slices.ContainsFunc(v.Plan.Targets, v.targetUnchecked)
	isAccepted := (wasShown && v.StdinTerminal) || (v.Yes && (wasShown || isPending))
	if !isAccepted || v.Plan.Kind != failures.Replay || v.Plan.Stage == failures.Asked { // an approval is for the risks as they are
		return nil
	}
	return []string{string(queues.UnknownLimits)}
}

// approve returns holdfast plan approve. A plan that needs a second person's approval waits in the stage Asked.
func (c *planCommands) approve() *cobra.Command {
	var hash string
	cmd := c.withWhyFlag(c.withWaitFlag(c.commandOnPlan("approve PLAN", "Approve someone else's plan, which starts it", func(ctx context.Context, v *View, _ []string) error {
		v.warnOfSuperseded(ctx, &cmdutil.ManagementFlags{})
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

// pauseOrCancelCommand returns holdfast plan pause or cancel. do is the method that the command calls.
func (c *planCommands) pauseOrCancelCommand(use, short string, do func(storebackend.Plans, context.Context, int64, failures.Act) error) *cobra.Command {
	return c.withWhyFlag(c.commandOnPlan(use, short, func(ctx context.Context, v *View, _ []string) error {
		if err := do(v.Plans, ctx, v.Plan.ID, v.AuditAction(c.why)); err != nil {
			return err
		}
		return v.Report(ctx, noWait)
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
		return v.Report(ctx, noWait)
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
		if err := v.Report(ctx, noWait); err != nil {
			return err
		}
		// Fates counts the plan's messages by state. Those that are still discarded were no longer in the store.
		if gone := v.Plan.Fates[failures.Discarded]; gone > 0 {
			return cmdutil.Incomplete(fmt.Sprintf("retention has already removed %s: %s", textfmt.Amount(gone, "message"), v.Command("audit --actor holdfast", "")))
		}
		return nil
	}))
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
	// Limit narrows a filter to the broker of --broker. From an empty filter, it yields the store's names for that broker.
	brokerFilter, err := session.Scope.Limit("")
	if err != nil {
		return err
	}
	brokers := brokerFilter.Values("broker")
	if len(brokers) == 0 {
		brokers = []string{""} // any broker
	}
	var plansTold int64
	for _, name := range brokers {
		n, err := session.Plans.AnnounceRelease(ctx, failures.Source{Broker: name, Queue: queue}, release, session.AuditAction(""))
		if err != nil {
			return err
		}
		plansTold += n
	}
	session.Notef("this release is new for %s", textfmt.Amount(plansTold, "scheduled plan"))
	return nil
}
