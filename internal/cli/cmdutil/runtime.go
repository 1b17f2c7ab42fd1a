package cmdutil

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
)

// The forms of output.
const (
	OutputText = "text"
	OutputJSON = "json"
	OutputCSV  = "csv"
)

// Runtime is passed to every command. It has the environment, the printer and the global flags.
type Runtime struct {
	Printer
	BrokerURL string
	Namespace string
	Version   string // of this program

	ManagementURL string // of the command's --management, if it has one

	hiding    *Hiding                             // see [Runtime.Hiding]
	policy    failures.Policy                     // see [Runtime.UsePolicy]
	widen     func(sensitive.Rule) sensitive.Rule // see [Runtime.hideSpellingsOf]; may be nil
	warnedURL string                              // see [Runtime.WarnAboutURL]

	notedFolder sync.Once // see [Runtime.NoteEmbeddedFolder]
}

// Execute builds the command tree, runs one command line and returns its exit code.
func Execute(ctx context.Context, env Env, newRoot func(Env) *cobra.Command) int {
	env.editing = new(atomic.Bool)
	env.ignoresSignals = new(atomic.Bool)
	ctx, stop := withSignals(ctx, env)
	defer stop()
	out := &stdoutWriter{w: env.Stdout, stop: ctx.Done()}
	if !env.StdoutTerminal { // an editor needs the terminal itself
		env.Stdout = out
	}
	cmd := newRoot(env)
	cmd.SetArgs(env.Args)
	cmd.SetIn(env.Stdin)
	cmd.SetOut(env.Stdout)
	cmd.SetErr(env.Stderr)
	ran, err := cmd.ExecuteContextC(ctx)
	lost := out.flush()
	if err == nil && lost != nil {
		err = &commandError{lost}
	}
	if lost != nil && errors.Is(err, syscall.EPIPE) {
		return ExitClosedPipe
	}
	if err != nil {
		PrintError(env.Stderr, markIfReading(ran, NameFlags(ran, err)))
	}
	return ExitCode(err)
}

// HasBroker reports whether the flags or the environment name a broker.
func (r *Runtime) HasBroker() bool { return r.FlagOrEnv(r.BrokerURL, BrokerVariables) != "" }

// BrokerConfig returns the broker that the flags or the environment name.
func (r *Runtime) BrokerConfig(shared bool) (app.Config, error) {
	url := r.FlagOrEnv(r.BrokerURL, BrokerVariables)
	if url == "" {
		return app.Config{}, Usagef("which broker? Set HOLDFAST_BROKER (or AMQP_URL), such as amqp://user:password@host/vhost: it begins with one of %s", app.URLForms())
	}
	r.WarnAboutURL(url)
	cfg := app.Config{URL: url, Namespace: r.Namespace, SharedParked: shared, RescueDir: UserFolder(r.Getenv)}
	if r.RabbitMQRules != nil {
		cfg.Management, _ = app.ManagementURL(r.FlagOrEnv(r.ManagementURL, ManagementVariables), url) // whoever needs the API reports it
	}
	return cfg, nil
}

// NoteEmbeddedFolder goes with an empty answer, which may be about the wrong broker: a relative folder depends on the
// current directory.
func (r *Runtime) NoteEmbeddedFolder() {
	r.notedFolder.Do(func() { r.NoteEmbeddedFolderOf(r.FlagOrEnv(r.BrokerURL, BrokerVariables)) })
}

// NoteEmbeddedFolderOf prints nothing for another kind of broker.
func (r *Runtime) NoteEmbeddedFolderOf(url string) {
	if dir := app.EmbeddedFolder(url); dir != "" {
		r.Notef("this is about the embedded broker in %s", dir)
	}
}

// OpenBroker opens the command's broker, which the caller must close. It creates no embedded broker, because a mistyped
// folder would then pass for one without failures.
func (r *Runtime) OpenBroker(ctx context.Context, shared bool) (app.Broker, error) {
	cfg, err := r.BrokerConfig(shared)
	if err != nil {
		return nil, err
	}
	cfg.MustExist = true
	b, err := r.Open(ctx, cfg)
	if err != nil {
		return nil, err
	}
	r.hideSpellingsOf(ctx, b)
	if err := app.CheckOwnerAnswers(ctx, b); err != nil {
		CloseBroker(b)
		return nil, err
	}
	return b, nil
}

// CloseBroker closes b, and ignores the error. What a command did is durable before this point, so an error of closing
// would only hide its result.
func CloseBroker(b app.Broker) { _ = b.Close() }

// WithBroker keeps the broker open while do runs. See [Runtime.OpenBroker].
func (r *Runtime) WithBroker(ctx context.Context, shared bool, do func(app.Broker) error) error {
	b, err := r.OpenBroker(ctx, shared)
	if err != nil {
		return err
	}
	defer CloseBroker(b)
	return do(b)
}

// WithBrokerCreated is WithBroker for a command that publishes or consumes, and so may be the first to use an embedded broker.
func (r *Runtime) WithBrokerCreated(ctx context.Context, shared bool, do func(app.Broker) error) error {
	cfg, err := r.BrokerConfig(shared)
	if err != nil {
		return err
	}

	b, err := r.Open(ctx, cfg)
	if err != nil {
		return err
	}
	r.hideSpellingsOf(ctx, b)
	defer CloseBroker(b)
	return do(b)
}
