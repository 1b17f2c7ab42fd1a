package cli

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/consumecmd"
	"github.com/holdfast-mq/holdfast/internal/cli/democmd"
	"github.com/holdfast-mq/holdfast/internal/cli/doctorcmd"
	"github.com/holdfast-mq/holdfast/internal/cli/outboxcmd"
	"github.com/holdfast-mq/holdfast/internal/cli/queuecmd"
	"github.com/holdfast-mq/holdfast/internal/cli/servecmd"
	"github.com/holdfast-mq/holdfast/internal/cli/storecmd"
)

// Env is the environment in which [Run] runs a command.
type Env = cmdutil.Env

// Main runs the command line of this process and returns its exit code.
func Main() int { return Run(context.Background(), cmdutil.SystemEnv()) }

// Run runs one command line and returns its exit code.
func Run(ctx context.Context, env Env) int { return cmdutil.Execute(ctx, env, NewRoot) }

// NewRoot builds the command tree.
func NewRoot(env Env) *cobra.Command {
	r := &cmdutil.Runtime{Printer: cmdutil.Printer{Env: env}, Version: buildVersion().Version}
	cmd := &cobra.Command{
		Use:   "holdfast",
		Short: "Takes care of messages that a consumer could not process",
		Long: "Holdfast takes care of messages that a consumer could not process. It retries them, holds them\n" +
			"through an outage, and parks those that will never work. You can inspect and replay them.\n" +
			"It never acknowledges a message before the outcome is safe.",
		SilenceUsage:  true,
		SilenceErrors: true,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return errors.New("there is no such command: see holdfast --help")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	flags := cmd.PersistentFlags()
	flags.StringVar(&r.BrokerURL, "broker", "", "broker `URL` ("+app.Forms()+"); default $HOLDFAST_BROKER, else $AMQP_URL. Prefer the variable: other users can see flags")
	flags.StringVar(&r.Namespace, "namespace", app.DefaultNamespace, "prefix of the names that consumers share")
	flags.StringVar(&r.Output, "output", cmdutil.OutputText, "text, or json with one object per line")
	flags.BoolVar(&r.Yes, "yes", false, "answer yes to every question")
	cmd.SetFlagErrorFunc(redactFlagError)
	cmd.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		return errors.Join(r.CheckOutputFlag(), r.ApplyListenVariable(cmd), rejectEmptyValues(cmd), rejectZeroLimits(cmd), rejectFlagAsValue(cmd, env.Args), rejectGoTestFlags(cmd, env.Args), r.ReadURLFiles())
	}
	for _, add := range []func(*cmdutil.Runtime) *cobra.Command{
		consumecmd.NewConsume, queuecmd.NewParked, queuecmd.NewPeek, queuecmd.NewShow, queuecmd.NewReplay, queuecmd.NewEdit, queuecmd.NewResume, queuecmd.NewDiscard, queuecmd.NewExport, queuecmd.NewImport, queuecmd.NewAnswer,
		storecmd.NewGroups, storecmd.NewMessages, storecmd.NewPlan, storecmd.NewAudit, storecmd.NewStore,
		outboxcmd.NewRelay, servecmd.NewServe, servecmd.NewHealth, outboxcmd.NewOutbox, outboxcmd.NewSetAside, outboxcmd.NewMigrate, doctorcmd.NewDoctor, doctorcmd.NewTopology, doctorcmd.NewRules, democmd.NewDemo, democmd.NewChaos, newVersion,
	} {
		sub := add(r)
		cmdutil.MarkCommandErrors(sub)
		cmd.AddCommand(sub)
	}
	addCompletion(r, cmd)
	return cmd
}
