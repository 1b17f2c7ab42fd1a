package democmd

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/demorun"
)

// NewDemo returns the command holdfast demo.
func NewDemo(r *cmdutil.Runtime) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Watch Holdfast handle failing orders, on a broker inside this process; nothing to install",
		Long: "Demo starts a NATS JetStream server inside this process, sends a few hundred orders to a sample\n" +
			"service, and shows what becomes of them. Some fail twice, some are malformed, and billing is down\n" +
			"for some seconds. Some hit a bug, and end up in the failure store. A plan to replay them stops by\n" +
			"itself while the bug is still there, and completes once it is fixed.\n\n" +
			"It ends with the counters. Exit code 0 means that they balance and no order was lost. If you kill\n" +
			"the demo and start it again with the same --dir, it continues.",
		Example: "  holdfast demo\n  holdfast demo --keep\n  holdfast demo --json --dir /tmp/shop",
		Args:    cmdutil.NoArgs,
	}
	flags := demorun.AddFlags(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		for _, name := range []string{"broker", "namespace"} {
			if cmd.Flags().Changed(name) {
				return cmdutil.Usagef("demo brings its own broker: leave --%s out", name)
			}
		}
		program := demorun.ProgramName("./cmd/holdfast")
		err := flags.Run(cmd.Context(), demorun.Env{
			Stdout: r.Stdout, Stderr: r.Stderr, StdoutTerminal: r.StdoutTerminal, Width: r.Width, JSON: r.JSON(),
			User: r.LocalUserName(), DemoCommand: program + " demo", HoldfastCommand: program,
		})
		if _, isUsage := errors.AsType[*demorun.UsageError](err); isUsage {
			return cmdutil.AsUsage(err)
		}
		return err
	}
	return cmd
}
