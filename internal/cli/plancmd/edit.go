package plancmd

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
)

func (v *planCommands) edit() *cobra.Command {
	var changes cmdutil.PatchFlags
	cmd := v.withWhyFlag(v.commandOnPlan("edit PLAN", "Change the edit of a replay that has stopped", func(ctx context.Context, p *View, _ []string) (err error) {
		if len(changes) == 0 {
			return cmdutil.Usagef("what should change? Give all changes anew, such as --set body.currency=EUR")
		}
		p.NoteConsole()
		if p.Plan, err = p.Plans.ChangeEdit(ctx, p.Plan.ID, changes, p.AuditAction(v.why)); err != nil {
			return err
		}
		if p.Plan.Total == 0 {
			return cmp.Or(p.show(ctx), cmdutil.Incomplete("nothing was planned. To try other changes: "+p.subcommand("edit", "--set", "FIELD=VALUE")))
		}
		if err := p.awaitTargetCheck(ctx); err != nil {
			return err
		}
		return p.Report(ctx, 0)
	}))
	cmd.Long = "Edit cancels a replay, and makes a new plan of the messages that it has not sent or that have failed\n" +
		"again. Your changes replace the old ones, and apply to the originals. Nothing is sent until you start it."
	cmd.Example = "  holdfast plan edit 42 --set body.tax_code=RED"
	changes.Add(cmd)
	return cmd
}

func (p *View) adviseOtherEdit() {
	if p.Plan.CanChangeEdit() && p.Plan.Failed() > 0 && p.Plan.Stage != failures.Cancelled {
		p.Suggest("change edit", p.subcommand("edit", "--set", "FIELD=VALUE"))
	}
}
