package plancmd

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

// edit returns holdfast plan edit, which replaces the changes that a stopped replay makes to its messages. The store
// cancels the old plan and makes a new one.
func (c *planCommands) edit() *cobra.Command {
	var changes cmdutil.PatchFlags
	cmd := c.withWhyFlag(c.commandOnPlan("edit PLAN", "Change the edit of a replay that has stopped", func(ctx context.Context, v *View, _ []string) (err error) {
		if len(changes) == 0 {
			return cmdutil.Usagef("what should change? Give all changes anew, such as --set body.currency=EUR")
		}
		v.NoteConsole() // tells the user if the change goes through a console
		if v.Plan, err = v.Plans.ChangeEdit(ctx, v.Plan.ID, changes, v.AuditAction(c.why)); err != nil {
			return err
		}
		if v.Plan.Total == 0 {
			showErr := v.show(ctx)
			return cmp.Or(showErr, cmdutil.Incomplete("nothing was planned. To try other changes: "+v.subcommand("edit", "--set", "FIELD=VALUE")))
		}
		if err := v.awaitTargetCheck(ctx); err != nil {
			return err
		}
		return v.Report(ctx, noWait)
	}))
	cmd.Long = "Edit cancels a replay, and makes a new plan of the messages that it has not sent or that have failed\n" +
		"again. Your changes replace the old ones, and apply to the originals. Nothing is sent until you start it."
	cmd.Example = "  holdfast plan edit 42 --set body.tax_code=RED"
	changes.Add(cmd)
	return cmd
}
