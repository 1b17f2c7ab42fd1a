package cmdutil

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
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
	BrokerURL string // of --broker; if it is empty, [BrokerVariables] apply
	Namespace string // of --namespace
	Version   string // of this program

	ManagementURL string // of the command's --management, if it has one

	// Formats says how to read messages. A command that adds to it does so before it opens a broker or a store.
	Formats *formats.Formats

	hiding *Hiding         // nil until [Runtime.Hiding] is first called
	policy failures.Policy // what the open failure store hides; zero without a store

	// widen extends a rule for secret messages to the other spellings of the queues that it names. It is nil until a
	// broker or a store can supply those spellings.
	widen func(sensitive.Rule) sensitive.Rule

	warnedURL        string    // the last URL that [Runtime.WarnAboutURL] has warned about
	embeddedNoteOnce sync.Once // limits [Runtime.NoteEmbeddedFolder] to one note
}

// Execute builds the command tree, runs one command line and returns its exit code. A stop signal cancels the command's
// context. If a write to stdout was lost, as on a full disk, the command fails even if it has ignored that error.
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

// Open is Env.Open with a driver that reads messages by r.Formats.
func (r *Runtime) Open(ctx context.Context, cfg app.Config) (app.Broker, error) {
	return app.OpenWithFormats(ctx, r.Env.Open, cfg, r.Formats)
}

// HasBroker reports whether the flags or the environment name a broker.
func (r *Runtime) HasBroker() bool { return r.FlagOrEnv(r.BrokerURL, BrokerVariables) != "" }

// BrokerConfig returns the settings of the broker that the flags or the environment name. sharedParked is the flag
// --shared: the consumers keep their parked (failed) messages in one queue, and not in one for each source queue.
func (r *Runtime) BrokerConfig(sharedParked bool) (app.Config, error) {
	url := r.FlagOrEnv(r.BrokerURL, BrokerVariables)
	if url == "" {
		return app.Config{}, Usagef("which broker? Set HOLDFAST_BROKER (or AMQP_URL), such as amqp://user:password@host/vhost: it begins with one of %s", app.URLForms())
	}
	r.WarnAboutURL(url)
	cfg := app.Config{URL: url, Namespace: r.Namespace, SharedParked: sharedParked, RescueDir: UserFolder(r.Getenv)}
	if r.RabbitMQRules != nil { // this environment may use RabbitMQ's management API
		// The driver can do without the API. A command that needs it makes the URL again, and reports the error then.
		cfg.Management, _ = app.ManagementURL(r.FlagOrEnv(r.ManagementURL, ManagementVariables), url)
	}
	return cfg, nil
}

// NoteEmbeddedFolder tells the user, once, in which folder the command's broker keeps its data. That applies to an
// embedded broker, which runs inside a Holdfast program. Call it if a command has found nothing: a relative folder
// depends on the current directory, so the command may have read the wrong broker.
func (r *Runtime) NoteEmbeddedFolder() {
	r.embeddedNoteOnce.Do(func() { r.NoteEmbeddedFolderOf(r.FlagOrEnv(r.BrokerURL, BrokerVariables)) })
}

// NoteEmbeddedFolderOf is [Runtime.NoteEmbeddedFolder] for the broker at url, but prints the note at each call.
func (r *Runtime) NoteEmbeddedFolderOf(url string) {
	if dir := app.EmbeddedFolder(url); dir != "" {
		r.Notef("this is about the embedded broker in %s", dir)
	}
}

// OpenBroker opens the command's broker, which the caller must close. It does not create an embedded broker, because a
// mistyped folder would then look like a broker without failed messages. sharedParked is as in [Runtime.BrokerConfig].
func (r *Runtime) OpenBroker(ctx context.Context, sharedParked bool) (app.Broker, error) {
	cfg, err := r.BrokerConfig(sharedParked)
	if err != nil {
		return nil, err
	}
	cfg.MustExist = true
	b, err := r.Open(ctx, cfg)
	if err != nil {
		return nil, err
	}
	r.useBrokerSpellings(ctx, b)
	// The process that runs an embedded broker may be stopped, as by Ctrl-Z. Each request would then wait for a timeout.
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
func (r *Runtime) WithBroker(ctx context.Context, sharedParked bool, do func(app.Broker) error) error {
	b, err := r.OpenBroker(ctx, sharedParked)
	if err != nil {
		return err
	}
	defer CloseBroker(b)
	return do(b)
}

// WithBrokerCreated is like [Runtime.WithBroker], but creates an embedded broker if there is none yet. A command that
// publishes or consumes may be the first to use it.
func (r *Runtime) WithBrokerCreated(ctx context.Context, sharedParked bool, do func(app.Broker) error) error {
	cfg, err := r.BrokerConfig(sharedParked)
	if err != nil {
		return err
	}
	b, err := r.Open(ctx, cfg)
	if err != nil {
		return err
	}
	r.useBrokerSpellings(ctx, b)
	defer CloseBroker(b)
	return do(b)
}
