package consumecmd

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/daemon"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/outboxcmd"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/sidecar"
	"github.com/holdfast-mq/holdfast/internal/connection/otlp"
)

// consume builds a consumer for each queue, and runs them all until ctx or one of them ends. With --check, it only
// builds them, and checks the setup.
func (f *consumeFlags) consume(ctx context.Context, r *cmdutil.Runtime, b app.Broker, config *consumeConfig, logger *slog.Logger) error {
	var exporters otlp.Exporters
	if !f.checkOnly {
		exporters = otlp.Start(ctx, r.Getenv, logger)
	}
	metrics, err := daemon.NewExportedMetrics(r.Version, exporters)
	if err != nil {
		return err
	}
	defer metrics.Shutdown()
	idle := newIdleWatcher(f.untilIdle)
	queueConsumers := consumers{asList: f.file != "" || f.stdio}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	disconnect := f.connectQueues(ctx, r, b, config)
	defer disconnect()
	tasks := []func(context.Context) error{awaitStop}
	for _, q := range config.queues {
		cfg, workers, err := q.buildConsumerConfig(config.secretVariables, r.Formats, logger)
		if err != nil {
			return cmdutil.AsUsage(err)
		}
		cfg.Grace = f.graceOrNone()
		cfg.Release = f.release
		cfg.Serve = f.serve.config(r)
		q.brokerID = string(app.BrokerIDOf(r.FlagOrEnv(r.BrokerURL, cmdutil.BrokerVariables)))
		cfg.Observer = holdfast.Observers(withFailedRequests(holdfast.LogObserver(logger)), idle, metrics)
		if f.stdio {
			cfg.Observer = holdfast.Observers(cfg.Observer, config.program.observeQueue(cfg.Serve.Required))
		}
		cfg.Tracer = f.newTracer(metrics, exporters)
		cfg.Sidecar = q.service(config.secretVariables, workers)
		consumer, err := holdfast.NewConsumer(b, cfg)
		if err != nil {
			return cmdutil.AsUsage(err)
		}
		metrics.Watch(consumer)
		ofThisQueue := queueConsumer{consumer, workers, q.programQueue}
		queueConsumers.list = append(queueConsumers.list, ofThisQueue)
		tasks = append(tasks, func(ctx context.Context) error {
			return q.run(ctx, ofThisQueue, config.secretVariables, logger)
		})
	}
	if f.checkOnly {
		return config.check(ctx, r, b, f.serve.config(r))
	}

	// Start what runs alongside the consumers.
	restoreRuntime := tuneRuntime(config.queues, r.Getenv)
	defer restoreRuntime()
	// A policy on the broker could delete messages from the queues in which failed messages wait.
	stopPolicyCheck := warnOfDeletingPolicies(ctx, r, config.parkedAndHoldQueues(b), logger)
	defer stopPolicyCheck()
	stopHealth, err := f.serveHealth(config, metrics.Mount(healthHandler(queueConsumers)), logger)
	if err != nil {
		return cmdutil.AsUsage(err)
	}
	defer stopHealth()
	idle.start(ctx, queueConsumers, stop)
	if f.stdio {
		watcher := programWatcher{parentProgram: config.program, consumers: queueConsumers, grace: f.grace, logger: logger, stop: stop, exit: r.Exit}
		endWatcher := watcher.start()
		defer endWatcher()
	}

	err = config.run(ctx, r, outboxcmd.Sidecar{
		Broker: b, Logger: logger, Telemetry: metrics, AwaitAttached: queueConsumers.awaitAttached,
		Consume: func(ctx context.Context) error {
			// The outbox's relay can end this inner ctx. The parent program's queues watch only the outer ctx, so end
			// that too.
			unwatch := context.AfterFunc(ctx, stop)
			defer unwatch()
			return daemon.RunUntilOneEnds(ctx, tasks)
		},
	})
	printErr := printCounters(r, queueConsumers)
	err = cmp.Or(err, printErr, config.program.lineTooLongError())
	isBraked := func(h holdfast.Health) bool { return h.Braked != "" }
	if err == nil && f.untilIdle > 0 && queueConsumers.any(isBraked) {
		return errBraked
	}
	return err
}

// run runs the consumers. If the settings name a service's database ("store"), it can also run the relay that publishes
// that database's outbox, and the pruning of old rows.
func (c *consumeConfig) run(ctx context.Context, r *cmdutil.Runtime, s outboxcmd.Sidecar) error {
	if c.store == nil {
		return s.Consume(ctx)
	}
	for _, q := range c.queues {
		s.Queues = append(s.Queues, q.name)
	}
	return c.store.Run(ctx, r, s)
}

// awaitStop keeps the sidecar running even if it has no queue, as for a program that only publishes.
func awaitStop(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

func (f *consumeFlags) serveHealth(config *consumeConfig, handler http.Handler, logger *slog.Logger) (stop func(), err error) {
	switch {
	case len(config.queues) == 0:
		return func() {}, nil
	case f.stdio:
		// The parent program may be one of a web server's processes, whose sidecars all have the same address.
		return daemon.StartHealthWhenFree(f.healthAddr, handler, logger)
	}
	server, err := daemon.StartHealth(f.healthAddr, handler, logger)
	return server.Stop, err
}

// connectQueues gives each queue, and the parent program if there is one, the things that they share, such as the
// publisher. ctx must be the context whose end stops the consumers.
func (f *consumeFlags) connectQueues(ctx context.Context, r *cmdutil.Runtime, b app.Broker, config *consumeConfig) (disconnect func()) {
	publisher := sidecar.NewPublisher(b)
	traits := r.BrokerTraits()
	publisher.BinaryKeys = traits.BinaryKeys
	for _, q := range config.queues {
		q.token = r.Getenv(sidecar.TokenVariable)
		q.publisher = publisher
		if f.rawOutput {
			q.rawOutput = r.Stderr
		}
	}
	if !f.stdio {
		return publisher.Close
	}
	config.program.stopping = ctx.Done()
	config.program.publisher = publisher
	if traits.DefaultExchange {
		config.program.replier = sidecar.NewReplier(b)
	}
	// By default, a queue that has requests does not pause, because their callers are waiting. But if no reply can be
	// sent, no request runs and no caller gets an answer anyway. The queue may then pause like any other.
	canReply := sync.OnceValue(func() bool { return !f.checkOnly && config.program.replier.Check() == nil })
	for _, q := range config.queues {
		q.hasRequests = q.hasRequests && canReply()
	}
	return func() {
		publisher.Close()
		config.program.replier.Close()
	}
}

// newTracer returns the tracer that passes a trace context on to the service. It starts a span for each attempt only if
// spans are exported. The service continues that span, or else the producer's trace.
//
// A parent program always continues the producer's trace. The sidecar inherits the program's OTEL variables, but those
// are meant for the program's own SDK.
func (f *consumeFlags) newTracer(metrics *daemon.Metrics, exporters otlp.Exporters) holdfast.Tracer {
	tracer := sidecar.Tracer{Fields: metrics.TraceFields}
	if exporters.TracerProvider != nil {
		tracer.Spans = metrics
	}
	if f.stdio {
		tracer.Fields = func(_ context.Context, message *holdfast.Message) map[string]string {
			return metrics.TraceFields(context.Background(), message) // without our span, so from the message alone
		}
	}
	return tracer
}

// errBraked ends a run with --until-idle that has not emptied its queue, because the brake (a circuit breaker) has
// paused the consumer.
var errBraked = errors.New("the brake has paused the consumer, since most messages failed, and the rest are still in the queue: see holdfast parked; " +
	"fix the cause, then run the same command again")

// graceOrNone translates --grace 0 to -1, the library's value for no grace period.
func (f *consumeFlags) graceOrNone() time.Duration {
	if f.grace == 0 {
		return -1
	}
	return f.grace
}
