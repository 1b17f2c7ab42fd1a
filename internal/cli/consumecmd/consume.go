package consumecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/daemon"
	"github.com/holdfast-mq/holdfast/internal/cli/outboxcmd"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/sidecar"
	"github.com/holdfast-mq/holdfast/internal/connection/otlp"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// checkTimeout is how long --check waits for the broker, and again for serve.
const checkTimeout = 30 * time.Second

// attachPoll is how often awaitAttached looks at the consumers.
const attachPoll = 250 * time.Millisecond

// consumeFlags are the flags that apply to the whole process. NewConsume describes each.
type consumeFlags struct {
	queue     *queueFlags // the one queue of the command line; not consumed with --config or --stdio
	file      string      // --config
	stdio     bool
	checkOnly bool

	shared     bool
	grace      time.Duration
	healthAddr string // --listen
	untilIdle  time.Duration
	release    string
	rawOutput  bool
	log        daemon.LogFlags
	serve      serveFlags
}

// NewConsume returns the command holdfast consume.
func NewConsume(r *cmdutil.Runtime) *cobra.Command {
	f := consumeFlags{queue: newQueueFlags(""), log: daemon.LogFlags{Terminal: newTerminalLog, Text: newTextLog}}
	cmd := &cobra.Command{
		Use:   "consume (--queue Q (--http URL | --exec CMD) | --config FILE)",
		Short: "Consume queues for a service in any language: over HTTP, with a command, or with a worker",
		Long: "Consume passes each message of a queue to an HTTP endpoint, to a command, or to a worker process\n" +
			"that stays alive. It retries, holds or parks the messages that fail. With --config, it consumes\n" +
			"several queues. See docs/consume/http.md.\n\n" +
			sidecar.Help + "\n\n" +
			"While the endpoint accepts no connections, the command does not exist, or no worker can start,\n" +
			"consume takes no messages. It continues by itself, and no message loses an attempt.\n\n" +
			"The first SIGINT or SIGTERM stops it gracefully, the second at once.",
		Example: "  holdfast consume --queue orders --http http://127.0.0.1:8080/orders --health-url http://127.0.0.1:8080/health\n  holdfast consume --queue orders --exec './handle-order'\n" +
			"  holdfast consume --queue orders --exec 'python3 worker.py' --worker --concurrency 4\n  holdfast consume --config queues.yaml --check",
		Args: cmdutil.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd, r) },
	}
	flags := cmd.Flags()
	flags.AddFlagSet(f.queue.flags)
	flags.StringVar(&f.queue.name, "queue", "", "the queue to consume; it must exist unless you give --declare. Holdfast never changes its settings, but on RabbitMQ it adds a binding for retries")
	flags.StringVar(&f.file, "config", "", "YAML `FILE` with several queues and their settings")
	flags.BoolVar(&f.checkOnly, "check", false, "check the settings, look for the queues and ask serve, then exit; takes no message and runs no command")
	flags.BoolVar(&f.shared, "shared", false, "park into the queue that all consumers share, <namespace>.parked")
	flags.DurationVar(&f.grace, "grace", 20*time.Second, "how long running calls may take after a signal to stop")
	flags.StringVar(&f.healthAddr, "listen", "", "serve /health, /health/ready, /health/live, /books and /metrics on this `ADDRESS`, such as 127.0.0.1:9000")
	flags.StringVar(&f.release, "release", "", "which `RELEASE` of the service this is, recorded with each failure; default $HOLDFAST_RELEASE")
	flags.DurationVar(&f.untilIdle, "until-idle", 0, "stop after this time without any work")
	flags.BoolVar(&f.stdio, "stdio", false, "exchange settings, messages and verdicts with the parent process, as the packages for Python and Node do (docs/consume/workers.md)")
	flags.BoolVar(&f.rawOutput, "raw-output", false, "write the output of workers to stderr as it is, at any --log-level")
	f.log.Add(cmd)
	f.serve.add(flags)
	return cmd
}

// run checks the settings, opens the broker and consumes.
func (f *consumeFlags) run(cmd *cobra.Command, r *cmdutil.Runtime) (err error) {
	logger, mistakes := f.log.Logger(r)
	config, err := f.config(cmd.Flags(), r)
	if errors.Is(err, errOnlyMasked) {
		return nil
	}
	if f.stdio && mistakes == nil {
		// The sidecar shares stderr with its program, so all its output must have the log's format.
		logError := f.log.CaptureOutput(r, logger)
		defer func() { err = logError(err) }()
	}
	if err := errors.Join(mistakes, err); err != nil {
		return cmdutil.AsUsage(err)
	}
	if config.program.hasProtocol2() {
		r.IgnoreSignals() // Ctrl-C reaches both processes, and the program says when to stop
	}
	f.release = cmp.Or(f.release, r.Getenv("HOLDFAST_RELEASE"), failures.UnknownRelease)
	return r.WithBrokerCreated(cmd.Context(), f.shared, func(b app.Broker) error {
		if err := config.completeNames(cmd.Context(), b); err != nil {
			return err
		}
		return f.consume(cmd.Context(), r, b, config, logger)
	})
}

// completeNames replaces each queue's name with the one under which the broker consumes it. Only the embedded broker
// changes names.
func (c *consumeConfig) completeNames(ctx context.Context, b app.Broker) (err error) {
	for _, q := range c.queues {
		if q.name, err = app.FullQueueName(ctx, b, q.name, q.declaration()); err != nil {
			return err
		}
	}
	return nil
}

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
	all := consumers{asList: f.file != "" || f.stdio}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	defer f.connectQueues(ctx, r, b, config)()
	work := []func(context.Context) error{awaitStop}
	for _, q := range config.queues {
		cfg, workers, err := q.buildConsumerConfig(config.secretVariables, logger)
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
		consumer, err := holdfast.NewConsumer(b, cfg)
		if err != nil {
			return cmdutil.AsUsage(err)
		}
		metrics.Watch(consumer)
		added := queueConsumer{consumer, workers, q.programQueue}
		all.list = append(all.list, added)
		work = append(work, func(ctx context.Context) error {
			return q.run(ctx, added, config.secretVariables, logger)
		})
	}
	if f.checkOnly {
		return config.check(ctx, r, b, f.serve.config(r))
	}
	defer tuneRuntime(config.queues, r.Getenv)()
	defer logRemovals(ctx, r, config.parkedAndHoldQueues(b), logger)()
	stopHealth, err := f.serveHealth(config, metrics.Mount(healthHandler(all)), logger)
	if err != nil {
		return cmdutil.AsUsage(err)
	}
	defer stopHealth()
	idle.start(ctx, all, stop)
	if f.stdio {
		defer programWatcher{parentProgram: config.program, consumers: all, grace: f.grace, logger: logger, stop: stop, exit: r.Exit}.start()()
	}
	err = config.run(ctx, r, outboxcmd.Sidecar{
		Broker: b, Logger: logger, Telemetry: metrics, AwaitAttached: all.awaitAttached,
		Consume: func(ctx context.Context) error {
			defer context.AfterFunc(ctx, stop)() // the program must also learn of a stop that the relay has caused
			return daemon.RunUntilOneEnds(ctx, work)
		},
	})
	err = cmp.Or(err, printCounters(r, all), config.program.refusedInput())
	if err == nil && f.untilIdle > 0 && all.any(func(h holdfast.Health) bool { return h.Braked != "" }) {
		return errBraked
	}
	return err
}

// run runs the consumers. If the settings have a store, it also runs the outbox's relay and the pruning of its tables,
// as far as they ask for that.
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
	case config.program.hasProtocol2(): // each worker process of a web server starts a sidecar with the same address
		return daemon.StartHealthWhenFree(f.healthAddr, handler, logger)
	}
	server, err := daemon.StartHealth(f.healthAddr, handler, logger)
	return server.Stop, err
}

// connectQueues gives each queue, and the parent program if there is one, the things that they share, such as the
// publisher. ctx must be the context whose end stops the consumers.
func (f *consumeFlags) connectQueues(ctx context.Context, r *cmdutil.Runtime, b app.Broker, config *consumeConfig) (disconnect func()) {
	publisher := sidecar.NewPublisher(b)
	url := strings.ToLower(r.FlagOrEnv(r.BrokerURL, cmdutil.BrokerVariables))
	publisher.BinaryKeys = strings.HasPrefix(url, "kafka")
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
	if strings.HasPrefix(url, "amqp") {
		config.program.replier = sidecar.NewReplier(b)
	}
	// If no reply can be sent, no request will run, and so a queue that has requests may pause like any other.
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
			return metrics.TraceFields(context.Background(), message)
		}
	}
	return tracer
}

// errBraked ends a run with --until-idle that has not emptied its queue.
var errBraked = errors.New("the brake has paused the consumer, since most messages failed, and the rest are still in the queue: see holdfast parked; " +
	"fix the cause, then run the same command again")

// graceOrNone translates --grace 0 to -1, the library's value for no grace period.
func (f *consumeFlags) graceOrNone() time.Duration {
	if f.grace == 0 {
		return -1
	}
	return f.grace
}

// check implements consume --check. It must change nothing, so it cannot attach a consumer, which would declare queues.
// It lists what it could not check for that reason.
func (c *consumeConfig) check(ctx context.Context, r *cmdutil.Runtime, b app.Broker, serve holdfast.ServeConfig) error {
	err := errors.Join(checkQueuesExist(ctx, r, b, c.queues), checkRemovals(ctx, r, c.parkedAndHoldQueues(b)), checkServe(ctx, r, b, serve, c.queues))
	if c.store != nil {
		err = errors.Join(err, c.store.Check(ctx, r))
	}
	r.Notef("not checked: whether this login may create and use Holdfast's own queues. See docs/brokers/permissions.md")
	for _, q := range c.queues {
		if q.strictOrder {
			r.Warnf("not checked: whether %s can keep a strict order. If not, the start fails: see docs/consume/order.md", q.name)
		}
		if q.request {
			r.Warnf("not checked: whether the broker of %s carries replies. Only RabbitMQ and Pub/Sub do", q.name)
		}
	}
	if err != nil {
		return err
	}
	r.Notef("the other checks have passed; nothing was changed")
	return nil
}

func checkQueuesExist(ctx context.Context, r *cmdutil.Runtime, b app.Broker, queues []*queueFlags) (all error) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	for _, q := range queues {
		switch depth, err := b.Depth(ctx, q.name); {
		case q.declare.Declare && errors.Is(err, broker.ErrMissing):
			r.Notef("%s does not exist, and will be created at the start", q.name)
		case err == nil:
			r.Notef("%s exists; messages there now: %d", q.name, depth.Messages)
		case errors.Is(err, broker.ErrUnsupported):
			noteUncounted(ctx, r, b, q.name)
		case cmdutil.IsAny(err, broker.ErrMissing, broker.ErrMismatch):
			all = errors.Join(all, err)
			continue // checkStart would only repeat it
		case cmdutil.IsAny(err, broker.ErrUnreachable, broker.ErrCredentials):
			return errors.Join(all, err) // the other queues would say the same
		default:
			all = errors.Join(all, err)
		}
		all = errors.Join(all, checkStart(ctx, r, b, q))
	}
	return all
}

// checkStart asks the driver whether a consumer of q could start, without starting one. Some drivers can check only the
// permissions, and some nothing.
func checkStart(ctx context.Context, r *cmdutil.Runtime, b app.Broker, q *queueFlags) error {
	if checker, can := b.(optional.StartChecker); can {
		warnings, err := checker.CheckStart(ctx, broker.Subscription{Queue: q.name, Rungs: q.policy.Ladder}, q.declaration())
		for _, text := range warnings {
			r.Warnf("%s", text)
		}
		return err
	}
	if grants, can := b.(broker.GrantChecker); can {
		return grants.CheckGrants(ctx, broker.Needs{Role: broker.RoleConsumer, Queue: q.name})
	}
	return nil
}

// noteUncounted says whether a queue exists, on a broker that cannot count its messages.
func noteUncounted(ctx context.Context, r *cmdutil.Runtime, b app.Broker, queue string) {
	if _, err := broker.DescribeQueue(ctx, b, queue); err != nil {
		r.Notef("%s was not checked: this broker cannot count its messages", queue)
		return
	}
	r.Notef("%s exists", queue)
}

// consumers has the consumers of all queues of this process.
type consumers struct {
	list []queueConsumer

	// asList makes reports a list that names each queue, and not a single object. It is set with --config and --stdio,
	// even for one queue.
	asList bool
}

func (c consumers) health() (all []holdfast.Health) {
	for _, one := range c.list {
		all = append(all, one.Health())
	}
	return all
}

func (c consumers) any(match func(holdfast.Health) bool) bool {
	return slices.ContainsFunc(c.health(), match)
}

// awaitAttached returns when the broker has confirmed each consumer at least once, or when ctx ends.
func (c consumers) awaitAttached(ctx context.Context) {
	neverAttached := func(h holdfast.Health) bool { return h.ProvenAt.IsZero() }
	for c.any(neverAttached) {
		if !wait.Sleep(ctx, attachPoll) {
			return
		}
	}
}

type queueCounters struct {
	Queue          string `json:"queue,omitempty"`
	holdfast.Books        // the consumer's counters
}

func (c consumers) counters() (all []queueCounters) {
	for _, h := range c.health() {
		if !c.asList {
			h.Queue = ""
		}
		all = append(all, queueCounters{h.Queue, h.Books})
	}
	return all
}

// printCounters prints what has become of each queue's messages, when the command ends.
func printCounters(r *cmdutil.Runtime, c consumers) (err error) {
	for _, counts := range c.counters() {
		if r.JSON() {
			err = cmp.Or(err, r.EmitJSON(counts))
			continue
		}
		if c.asList {
			counts.Queue = render.Printable(counts.Queue) + ": "
		}
		_, printErr := fmt.Fprintf(r.Stdout, "%sreceived %d: done %d, delayed %d, held %d, parked %d, discarded %d, given back %d, in flight %d\n",
			counts.Queue, counts.Received, counts.Done, counts.Delayed, counts.Held, counts.Parked, counts.Discarded, counts.Released, counts.InFlight)
		err = cmp.Or(err, printErr)
	}
	return err
}
