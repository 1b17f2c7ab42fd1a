package cli

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/internal/app"
)

// The forms of output.
const (
	outputText = "text"
	outputJSON = "json"
)

// root is what the commands share: the screen, and the flags that name a broker.
type root struct {
	screen
	url       string
	namespace string
}

// Run runs one command line and returns its exit code.
func Run(ctx context.Context, env Env) int {
	env.editing = new(atomic.Bool)
	ctx, stop := withSignals(ctx, env)
	defer stop()
	out := &output{to: env.Stdout, stop: ctx.Done()}
	if !env.StdoutTerminal { // an editor needs the terminal itself
		env.Stdout = out
	}
	cmd := newRoot(env)
	cmd.SetArgs(env.Args)
	cmd.SetIn(env.Stdin)
	cmd.SetOut(env.Stdout)
	cmd.SetErr(env.Stderr)
	err := cmd.ExecuteContext(ctx)
	lost := out.flush()
	if err == nil && lost != nil {
		err = &commandError{lost}
	}
	if lost != nil && errors.Is(err, syscall.EPIPE) {
		return exitClosedPipe
	}
	if err != nil {
		printError(env.Stderr, err)
	}
	return exitCode(err)
}

func newRoot(env Env) *cobra.Command {
	r := &root{screen: screen{Env: env}}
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

// noArgs is for a command that takes none. It does not quote them, as cobra does:
// what was typed without its flag may be a URL.
func noArgs(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return fmt.Errorf("%s takes only flags: see %s --help", cmd.CommandPath(), cmd.CommandPath())
	}
	return nil
}

// markErrors applies ownErrors to a command and all below it.
func markErrors(cmd *cobra.Command) {
	cmd.RunE = ownErrors(cmd.RunE)
	for _, sub := range cmd.Commands() {
		markErrors(sub)
	}
}

// ownErrors marks what a command returns, as opposed to the flag parser.
func ownErrors(run func(*cobra.Command, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		if err := run(cmd, args); err != nil {
			return &commandError{err}
		}
		return nil
	}
}

func (r *root) check() error {
	if r.output != outputText && r.output != outputJSON {
		return fmt.Errorf("--output must be text or json, not %q", r.output)
	}
	return nil
}

// config reads which broker is meant.
func (r *root) config(shared bool) (app.Config, error) {
	url := r.urlFrom(r.url, brokerVariables)
	if url == "" {
		return app.Config{}, usagef("which broker? Set HOLDFAST_BROKER (or AMQP_URL), such as amqp://user:password@host/vhost: it begins with one of %s", app.Forms())
	}
	return app.Config{URL: url, Namespace: r.namespace, SharedParked: shared}, nil
}

// withBroker opens the broker for as long as do runs.
func (r *root) withBroker(ctx context.Context, shared bool, do func(app.Broker) error) error {
	cfg, err := r.config(shared)
	if err != nil {
		return err
	}
	b, err := r.Open(ctx, cfg)
	if err != nil {
		return err
	}
	// What a verb did is durable before it returns; an error of closing would
	// only hide its result.
	defer func() { _ = b.Close() }()
	return do(b)
}
