package cli

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/internal/app"
)

// Main runs the command line of this process and returns its exit code.
func Main() int { return Run(context.Background(), System()) }

// Run runs one command line and returns its exit code.
func Run(ctx context.Context, env Env) int { return execute(ctx, env, newRoot) }

func newRoot(env Env) *cobra.Command {
	r := &root{screen: screen{Env: env}, version: thisVersion().Version}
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
	flags.StringVar(&r.url, "broker", "", "broker `URL` ("+app.Forms()+"); default $HOLDFAST_BROKER, else $AMQP_URL. Prefer the variable: other users can see flags")
	flags.StringVar(&r.namespace, "namespace", app.DefaultNamespace, "prefix of the names that consumers share")
	flags.StringVar(&r.output, "output", outputText, "text, or json with one object per line")
	flags.BoolVar(&r.yes, "yes", false, "answer yes to every question")
	cmd.SetFlagErrorFunc(flagError)
	cmd.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		return errors.Join(r.check(), r.listenAsSet(cmd), noneEmpty(cmd), noneZero(cmd), noneSwallowed(cmd, env.Args), noneSkipped(cmd, env.Args), r.readURLFiles())
	}
	for _, add := range []func(*root) *cobra.Command{
		newConsume, newParked, newPeek, newShow, newReplay, newEdit, newResume, newDiscard, newExport, newImport, newAnswer,
		newGroups, newMessages, newPlan, newAudit, newStore,
		newRelay, newServe, newHealth, newOutbox, newSetAside, newMigrate, newDoctor, newTopology, newRules, newDemo, newChaos, newVersion,
	} {
		sub := add(r)
		markErrors(sub)
		cmd.AddCommand(sub)
	}
	r.addCompletion(cmd)
	return cmd
}
