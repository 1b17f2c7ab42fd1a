package cmdutil

import (
	"cmp"
	"context"
	"io"
	"os"
	"os/user"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/term"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// Env is everything that a command touches outside of itself.
type Env struct {
	Args   []string
	Stdin  io.Reader
	Stdout io.Writer
	Stderr io.Writer
	Getenv func(string) string

	// Open opens the broker; [app.Open] in the real program.
	Open func(context.Context, app.Config) (app.Broker, error)

	// OpenStore opens the database; [app.OpenStore] in the real program.
	OpenStore func(context.Context, app.StoreConfig) (app.Store, error)

	// ListRabbitMQ describes the queues of a virtual host; [app.ListRabbitMQ] in the
	// real program, and nil if nobody can be asked.
	ListRabbitMQ func(ctx context.Context, b app.Broker, management, vhost, namespace string) ([]queues.FailureQueue, error)

	// RabbitMQRules is [app.RabbitMQRules] in the real program, and nil if nobody can be asked.
	RabbitMQRules func(app.Broker, app.ManagementAPI) queues.RulesFunc

	// FindRemovals finds out when RabbitMQ removes waiting messages; [app.FindRemovals] in the real
	// program, and nil if nobody can be asked.
	FindRemovals func(ctx context.Context, management, vhost string, queues []string) (map[string]string, error)

	// Signals delivers SIGINT, SIGTERM and SIGHUP; nil means none. The second ends
	// the process through Exit.
	Signals <-chan os.Signal
	Exit    func(code int)

	// Which of the three is a terminal, and how wide it is.
	StdinTerminal  bool
	StdoutTerminal bool
	StderrTerminal bool
	Width          int

	Now func() time.Time

	editing        *atomic.Bool // an editor has the terminal
	ignoresSignals *atomic.Bool
}

// SystemEnv is the environment of the running process.
func SystemEnv() Env {
	e := Env{
		Args: os.Args[1:], Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr,
		Getenv: os.Getenv, Open: app.Open, OpenStore: app.OpenStore, ListRabbitMQ: app.ListRabbitMQ, RabbitMQRules: app.RabbitMQRules,
		FindRemovals: app.FindRemovals, Signals: stopSignals(), Exit: os.Exit,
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

// AuditAction names the person for the audit log. Nothing authenticates that name.
func (e Env) AuditAction(why string) failures.Act {
	name := strings.TrimSpace(e.Getenv("HOLDFAST_ACTOR"))
	if u, err := user.Current(); name == "" && err == nil {
		name = u.Username
	}
	return failures.Act{By: cmp.Or(name, "uid "+strconv.Itoa(os.Getuid())), Why: why}
}

// LocalUserName names the user of a console without a login. It is empty for a user called holdfast,
// who would pass for the store itself in the audit log.
func (e Env) LocalUserName() string {
	if name := e.AuditAction("").By; !strings.EqualFold(name, "holdfast") {
		return name
	}
	return ""
}
