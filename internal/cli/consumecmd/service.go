package consumecmd

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/daemon"
	"github.com/holdfast-mq/holdfast/internal/cli/sidecar"
	"github.com/holdfast-mq/holdfast/internal/consumer/defaults"
)

// ServiceFlags are the flags of consume that name a service, for a command that calls it without a consumer.
type ServiceFlags struct{ queue *queueFlags }

// AddServiceFlags registers them on cmd.
func AddServiceFlags(cmd *cobra.Command) ServiceFlags {
	q := newQueueFlags(cmd.Name())
	for _, name := range []string{"http", "exec", "worker", "batch", "pass-env", "timeout"} {
		cmd.Flags().AddFlag(q.flags.Lookup(name))
	}
	return ServiceFlags{q}
}

// URL is empty for a command or a worker.
func (f ServiceFlags) URL() string { return f.queue.http }

// Service calls a service as consume does.
type Service struct {
	Handle  holdfast.Handler
	Timeout time.Duration // for the context of Handle
	Stop    func()
}

// Start fails if the endpoint does not answer, or if the command does not exist. A worker that cannot start fails its first call.
func (f ServiceFlags) Start(ctx context.Context, r *cmdutil.Runtime) (Service, error) {
	q := f.queue
	if err := q.validateAndFill(); err != nil {
		return Service{}, cmdutil.AsUsage(err)
	}
	q.token = r.Getenv(sidecar.TokenVariable)
	q.batchWait = 0 // no other message is on its way
	cfg, workers, err := q.configWithHandler(nil, slog.New(slog.NewTextHandler(r.Stderr, &slog.HandlerOptions{ReplaceAttr: daemon.WithoutCredentials})))
	if err != nil {
		return Service{}, cmdutil.AsUsage(err)
	}
	s := Service{Handle: cfg.Handler, Timeout: cmp.Or(cfg.Policy.Timeout, defaults.Timeout), Stop: func() {}}
	if workers != nil {
		s.Stop = workers.Start()
		return s, nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	err = q.probe(nil, nil)(ctx)
	switch {
	case err == nil:
		return s, nil
	case q.http == "":
		return s, cmdutil.Usagef("the command of --exec does not exist, or is not executable")
	}
	return s, cmdutil.WithExitCode("the service does not answer: "+err.Error(), cmdutil.ExitUnreachable)
}
