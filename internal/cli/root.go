package cli

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/internal/app"
)

// Main runs the command line of this process and returns its exit code.
func Main() int { return Run(context.Background(), SystemEnv()) }

// Run runs one command line and returns its exit code.
func Run(ctx context.Context, env Env) int { return Execute(ctx, env, NewRoot) }

func NewRoot(env Env) *cobra.Command {
	r := &Runtime{Printer: Printer{Env: env}, Version: buildVersion().Version}
	cmd := &cobra.Command{
		Use:   "holdfast",
		Short: "Takes care of messages that a consumer could not process",
		Long: "Holdfast takes care of messages that a consumer could not process. It retries them, holds them\n" +
			"through an outage, and parks those that will never work. You can inspect and replay them.\n" +
			"It never acknowledges a message before its fate is safe.",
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
	flags.StringVar(&r.Output, "output", OutputText, "text, or json with one object per line")
	flags.BoolVar(&r.Yes, "yes", false, "answer yes to every question")
	cmd.SetFlagErrorFunc(redactFlagError)
	cmd.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		return errors.Join(r.CheckOutputFlag(), r.ApplyListenVariable(cmd), rejectEmptyValues(cmd), rejectZeroLimits(cmd), rejectFlagAsValue(cmd, env.Args), rejectGoTestFlags(cmd, env.Args), r.ReadURLFiles())
	}
	for _, add := range []func(*Runtime) *cobra.Command{
		NewConsume, NewParked, NewPeek, NewShow, NewReplay, NewEdit, NewResume, NewDiscard, NewExport, NewImport, NewAnswer,
		NewGroups, NewMessages, NewPlan, NewAudit, NewStore,
		NewRelay, NewServe, NewHealth, NewOutbox, NewSetAside, NewMigrate, NewDoctor, NewTopology, NewRules, NewDemo, NewChaos, newVersion,
	} {
		sub := add(r)
		MarkCommandErrors(sub)
		cmd.AddCommand(sub)
	}
	r.addCompletion(cmd)
	return cmd
}
