package consumecmd

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/daemon"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/sidecar"
	"github.com/holdfast-mq/holdfast/internal/consumer/defaults"
)

// ServiceFlags are the flags of consume that name a service. The command holdfast try shares them, to call a service
// with failed messages and without a consumer.
type ServiceFlags struct{ queue *queueFlags }

// AddServiceFlags registers the flags on cmd.
func AddServiceFlags(cmd *cobra.Command) ServiceFlags {
	q := newQueueFlags(cmd.Name())
	for _, name := range []string{"http", "exec", "worker", "batch", "pass-env", "timeout"} {
		cmd.Flags().AddFlag(q.flags.Lookup(name))
	}
	return ServiceFlags{q}
}

// URL returns the value of --http, which is empty for a command or a worker.
func (f ServiceFlags) URL() string { return f.queue.http }

// Service calls a service as consume does.
type Service struct {
	Handle  holdfast.Handler
	Timeout time.Duration // for the context of Handle
	Stop    func()        // ends the workers, if there are any
}

// Start prepares the service's handler, and starts its worker if it has one. It fails if the endpoint does not answer,
// or if the command does not exist. If a worker cannot start, only the first call shows that.
func (f ServiceFlags) Start(ctx context.Context, r *cmdutil.Runtime) (Service, error) {
	q := f.queue
	if err := q.validateAndFill(); err != nil {
		return Service{}, cmdutil.AsUsage(err)
	}
	q.token = r.Getenv(sidecar.TokenVariable)
	q.batchWait = 0 // messages come one at a time, so a batch would wait in vain
	logger := slog.New(slog.NewTextHandler(r.Stderr, &slog.HandlerOptions{ReplaceAttr: daemon.WithoutCredentials}))
	var secrets []string // there is no file whose settings could read a variable
	cfg, workers, err := q.configWithHandler(secrets, logger)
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
	probe := q.reachabilityProbe(secrets, nil)
	err = probe(ctx)
	switch {
	case err == nil:
		return s, nil
	case q.http == "": // so the probe was that of --exec
		return s, cmdutil.Usagef("the command of --exec does not exist, or is not executable")
	}
	return s, cmdutil.WithExitCode("the service does not answer: "+err.Error(), cmdutil.ExitUnreachable)
}
