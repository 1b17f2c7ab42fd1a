package cmdutil

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"os"
	"os/user"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/term"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// Env is everything that a command touches outside of itself, so that tests can replace it. [SystemEnv] has the real
// values.
type Env struct {
	Args   []string
	Stdin  io.Reader
	Stdout io.Writer
	Stderr io.Writer
	Getenv func(string) string

	// Open opens the broker, and OpenStore the database.
	Open      func(context.Context, app.Config) (app.Broker, error)
	OpenStore func(context.Context, app.StoreConfig) (app.Store, error)

	// The next three functions ask RabbitMQ's management API. Each may be nil, and commands then do without its answer.

	// ListRabbitMQ describes the queues of a virtual host.
	ListRabbitMQ func(ctx context.Context, b app.Broker, management, vhost, namespace string) ([]queues.FailureQueue, error)

	// RabbitMQRules returns a function that looks up a queue's limits and policies.
	RabbitMQRules func(app.Broker, app.ManagementAPI) queues.RulesFunc

	// FindRemovals says for each queue when RabbitMQ would delete its waiting messages, as by a TTL.
	FindRemovals func(ctx context.Context, management, vhost string, queues []string) (map[string]string, error)

	// Signals delivers SIGINT, SIGTERM and SIGHUP, and may be nil. The first signal cancels the command, and a second
	// one ends the process through Exit.
	Signals <-chan os.Signal
	Exit    func(code int)

	// SetDefaultLogger is [slog.SetDefault]. It is nil if the command shares its process with others.
	SetDefaultLogger func(*slog.Logger)

	// Which of the streams are terminals.
	StdinTerminal  bool
	StdoutTerminal bool
	StderrTerminal bool

	Width int // of stdout's terminal, in columns; 0 if it is unknown

	Now func() time.Time

	// StateFolder has what must last without a database, such as the originals of edited messages. If it is empty, that
	// is the user's state folder.
	StateFolder string

	// Execute sets these two. They are pointers, so that the signal handler sees what a command sets in its copy of
	// Env.
	editing        *atomic.Bool // an editor has the terminal
	ignoresSignals *atomic.Bool // see [Env.IgnoreSignals]
}

// SystemEnv is the environment of the running process.
func SystemEnv() Env {
	e := Env{
		Args: os.Args[1:], Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr,
		Getenv: os.Getenv, Open: app.Open, OpenStore: app.OpenStore, ListRabbitMQ: app.ListRabbitMQ, RabbitMQRules: app.RabbitMQRules,
		FindRemovals: app.FindRemovals, Signals: stopSignals(), Exit: os.Exit, SetDefaultLogger: slog.SetDefault,
		StdinTerminal:  term.IsTerminal(int(os.Stdin.Fd())),
		StdoutTerminal: term.IsTerminal(int(os.Stdout.Fd())),
		StderrTerminal: term.IsTerminal(int(os.Stderr.Fd())),
		Now:            time.Now,
	}
	if width, _, err := term.GetSize(int(os.Stdout.Fd())); err == nil {
		e.Width = width
	}
	return e
}

// AuditAction returns who is acting, and why, for the audit log. The name comes from HOLDFAST_ACTOR or the operating
// system, and nothing authenticates it.
func (e Env) AuditAction(why string) failures.Act {
	name := strings.TrimSpace(e.Getenv("HOLDFAST_ACTOR"))
	if u, err := user.Current(); name == "" && err == nil {
		name = u.Username
	}
	return failures.Act{By: cmp.Or(name, "uid "+strconv.Itoa(os.Getuid())), Why: why}
}

// LocalUserName returns the name under which the audit log records the user of a web console that has no login. It is
// empty for a user called holdfast, because the store records its own actions under that name.
func (e Env) LocalUserName() string {
	if name := e.AuditAction("").By; !strings.EqualFold(name, "holdfast") {
		return name
	}
	return ""
}
