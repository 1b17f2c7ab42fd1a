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
	version   string // of this program
}

// execute builds the command tree, runs one command line and returns its exit code.
func execute(ctx context.Context, env Env, newRoot func(Env) *cobra.Command) int {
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
