package consumecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/brake"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/declaration"
	"github.com/holdfast-mq/holdfast/internal/cli/sidecar"
	"github.com/holdfast-mq/holdfast/internal/consumer/batching"
	"github.com/holdfast-mq/holdfast/internal/consumer/defaults"
)

const (
	// defaultTimeout limits one call of the service. The library gives a handler in Go 25 minutes, but the sidecar
	// trusts another process less.
	defaultTimeout = time.Minute

	// These repeat the library's default prefetch, and its limits for the prefetch and the timeout.
	defaultPrefetch = 100
	maxPrefetch     = 65535
	maxTimeout      = 24 * time.Hour

	maxBatch     = batching.MaxSize
	maxBatchWait = batching.MaxWait
)

// defaultBrake pauses a consumer when more than half of its messages fail. The library's brake is off by default, but
// users of the sidecar may not know that there is one.
var defaultBrake = brake.Config{Share: 0.5, Probe: time.Minute}.WithDefaults()

// queueFlags say how one queue is consumed. newQueueFlags describes the fields that are flags. With --config or
// --stdio, each queue has its own queueFlags, which readQueues fills from its settings.
type queueFlags struct {
	name      string // the name on the broker
	givenName string // the name in the settings, which a program expects back; the embedded broker may complete name
	flags     *pflag.FlagSet

	// All queues of the process share these. Each may be nil.
	program   *parentProgram
	publisher *sidecar.Publisher
	rawOutput io.Writer

	// Set by buildConsumerConfig, and nil if the queue has none.
	healthCheck  sidecar.Probe
	programQueue *sidecar.ProgramQueue

	declare declaration.Settings

	http    string
	token   string // sent to the endpoint; from the environment
	command string // --exec
	passEnv []string
	request bool
	replyTo []string

	// hasRequests says that a parent program answers some of this queue's messages as requests. By default such a queue
	// is then not paused by the brake or the program's health check. A pause would leave the callers waiting, and run
	// their requests after they have given up.
	hasRequests bool

	healthURL string
	rate      float64
	brokerID  string // lets serve tell this queue from one of the same name on another broker

	worker    bool
	batch     int
	batchWait time.Duration

	backoff   string
	exhausted string
	policy    holdfast.Policy // validateAndFill adds backoff and exhausted to it
	brake     brake.Config

	sensitiveKeys []string

	prefetch    int
	concurrency int
	orderBy     string
	strictOrder bool
}

func newQueueFlags(name string) *queueFlags {
	flags := pflag.NewFlagSet("queue", pflag.ContinueOnError)
	q := &queueFlags{name: name, givenName: name, flags: flags}
	flags.StringVar(&q.http, "http", "", "POST each message to this `URL`")
	flags.StringVar(&q.command, "exec", "", "run this `COMMAND` with sh -c for each message, with the body on stdin")
	flags.StringVar(&q.healthURL, "health-url", "", "the service's own health check: while a GET of this `URL` gives no 2xx, messages wait and spend no attempts")
	flags.Float64Var(&q.rate, "rate", 0, "give the service at most `N` messages a second from this process, retries included; 0 is no limit")
	flags.BoolVar(&q.worker, "worker", false, "keep the command of --exec running: it reads a line for each message, and prints a verdict (docs/consume/workers.md)")
	flags.IntVar(&q.batch, "batch", 0, "give a worker up to `N` messages in one line")
	flags.DurationVar(&q.batchWait, "batch-wait", batching.DefaultWait, "how long a batch waits for more messages")
	flags.StringSliceVar(&q.passEnv, "pass-env", nil, "pass the environment variable `NAME` to the command of --exec (repeatable); by default the command gets no variables that hold credentials, such as AMQP_URL, DATABASE_URL and AWS_SECRET_ACCESS_KEY")
	flags.BoolVar(&q.request, "request", false, "treat messages as requests: use a short backoff schedule, and reply with the answer's body or the command's stdout")
	flags.StringSliceVar(&q.replyTo, "reply-to", nil, "with --request, also reply to this `QUEUE` (repeatable; * at the end matches any ending); without it, reply only to addresses that the broker itself made for a caller")
	flags.IntVar(&q.prefetch, "prefetch", 0, "how many unacknowledged messages the broker may send; by default it starts at 100, or twice as many as can be worked on at once, and adapts on RabbitMQ, JetStream and Kafka")
	flags.IntVar(&q.concurrency, "concurrency", 1, "how many messages to work on at once; with --worker, how many workers to run")
	flags.StringVar(&q.orderBy, "order-by", "", "work on messages with the same `KEY` one at a time, in order: ordering_key, body.FIELD, header.NAME, key or correlation_id")
	flags.BoolVar(&q.strictOrder, "strict-order", false, "let later messages of a key wait while an earlier one is retried (docs/consume/order.md)")
	flags.StringArrayVar(&q.sensitiveKeys, "sensitive-keys", nil, "discard messages whose original key matches this `GLOB` instead of parking them (repeatable; queue:NAME matches a whole queue); use it for messages that carry a token or password")
	q.declare.Add(flags)
	q.addPolicy()
	q.addBrake()
	return q
}

func (q *queueFlags) addPolicy() {
	flags, p := q.flags, &q.policy
	flags.StringVar(&q.backoff, "backoff", "", "the `DELAYS` between attempts, one for each retry; default "+cmdutil.FormatBackoff(holdfast.Policy{Ladder: defaults.Backoff()})+
		", or with --request "+cmdutil.FormatBackoff(holdfast.RequestPolicy())+"; none means one attempt; give --exhausted hold with it")
	flags.DurationVar(&p.Hold, "hold", defaults.Hold, "how long a held message waits; if you set it, a 429 or 503 without Retry-After is held too")
	flags.IntVar(&p.Laps, "laps", defaults.Laps, "how many holds a message may go through before it is parked")
	flags.IntVar(&p.Crashes, "crashes", defaults.Crashes, "how many crashes a message may cause before it is parked without running again")
	flags.IntVar(&p.Tries, "tries", 1, "how many calls one attempt makes, a fraction of a second apart")
	flags.DurationVar(&p.Timeout, "timeout", defaultTimeout, "how long one call may take")
	flags.StringVar(&q.exhausted, "exhausted", "park", "what to do with a message after its last attempt: park or hold; without this flag, --backoff and the brake's flags, it is held while the service fails for others too")
}

func (q *queueFlags) addBrake() {
	flags, b := q.flags, &q.brake
	flags.Float64Var(&b.Share, "brake", defaultBrake.Share, "the brake: pause the consumer when more than this `SHARE` of the messages fail; 0 turns it off; without the brake's flags, --strict-order and sensitive keys, park and malformed count only as 404 or 415")
	flags.IntVar(&b.Min, "brake-min", defaultBrake.Min, "the brake: how many messages must fail before it pauses the consumer")
	flags.DurationVar(&b.Window, "brake-window", defaultBrake.Window, "the brake: the period over which it counts failures")
	flags.DurationVar(&b.Probe, "brake-probe", defaultBrake.Probe, "the brake: how often to try one message; if that succeeds, the pause ends; 0 is never")
}

// validateAndFill completes q.policy, and returns all mistakes. They quote no text value, because that may come from a
// file and be a secret.
func (q *queueFlags) validateAndFill() (mistakes error) {
	need := func(ok bool, format string, args ...any) {
		if !ok {
			mistakes = errors.Join(mistakes, fmt.Errorf(format, args...))
		}
	}
	given := q.flags.Changed
	q.checkHandler(need)
	need(q.batch != 0 || !given("batch-wait"), "--batch-wait needs --batch")
	need(0 <= q.batch && q.batch <= maxBatch, "--batch must be 1 to %d, or 0 for none, not %d", maxBatch, q.batch)
	need(0 <= q.batchWait && q.batchWait <= maxBatchWait, "--batch-wait must be 0s to %v, not %v", maxBatchWait, q.batchWait)
	need(q.batch <= 0 || q.prefetch == 0 || q.prefetch >= q.maxInFlight(), "--prefetch must be at least --concurrency times --batch (%d), not %d", q.maxInFlight(), q.prefetch)
	need(!q.request || !given("brake"), "--request cannot have a --brake, because a caller waits")
	need(0 <= q.brake.Share && q.brake.Share < 1, "--brake must be a share of the messages, such as 0.5, or 0 for none, not %v", q.brake.Share)
	need(q.exhausted == "park" || q.exhausted == "hold", "--exhausted must be park or hold")
	q.policy.HoldExhausted = q.exhausted == "hold"
	var err error
	q.policy.Ladder, err = cmdutil.ParseBackoff(q.backoff, q.request)
	_, orderErr := sidecar.OrderKey(q.orderBy, nil)
	_, declareErr := q.declare.ForQueue()
	return errors.Join(mistakes, err, orderErr, declareErr, q.checkLimits(), q.checkURL(), q.checkHealthURL())
}

// checkHandler checks the flags that say who handles the messages.
func (q *queueFlags) checkHandler(need func(ok bool, format string, args ...any)) {
	given := q.flags.Changed
	if q.program != nil {
		for _, name := range []string{"http", "exec", "worker", "pass-env"} {
			need(!given(name), "--%s has no use here, because the program handles the messages itself", name)
		}
		need(q.policy.Crashes != 1, "--crashes must be at least 2, or one crash would park all messages that were running")
		return
	}
	need(given("http") != given("exec"), "give either --http or --exec")
	need(!q.worker || given("exec"), "--worker needs --exec")
	need(q.worker || q.batch == 0, "--batch needs --worker")
}

// checkLimits lets the library check its own limits, by building a consumer that never runs. Such a consumer does not
// use its broker.
func (q *queueFlags) checkLimits() error {
	cfg := q.config(func(context.Context, *holdfast.Message) (*holdfast.Reply, error) { return nil, nil })
	_, err := holdfast.NewConsumer(unopenedBroker{}, cfg)
	return err
}

// unopenedBroker is the placeholder for the broker in checkLimits. It has ResolveQueue, like the brokers that know a
// queue by several names, so that the library refuses no name that the real broker might accept.
type unopenedBroker struct{ broker.Broker }

func (unopenedBroker) ResolveQueue(_ context.Context, queue string) (string, error) {
	return queue, nil
}

func (q *queueFlags) checkURL() (err error) {
	if q.http != "" {
		_, err = sidecar.HTTP(sidecar.HTTPConfig{URL: q.http})
	}
	return err
}

// declaration returns nil without --declare.
func (q *queueFlags) declaration() *holdfast.Declaration {
	d, _ := q.declare.ForQueue() // validateAndFill reports the mistakes
	return d
}

// maxInFlight is how many messages can be worked on at once.
func (q *queueFlags) maxInFlight() int { return cmp.Or(q.concurrency, 1) * max(q.batch, 1) }

// config returns the part of a consumer's configuration that is the same for each kind of handler.
func (q *queueFlags) config(handle sidecar.Handler) holdfast.ConsumerConfig {
	cfg := holdfast.ConsumerConfig{
		Queue: q.name, ReplyTo: q.replyTo, Policy: q.policy, Concurrency: q.maxInFlight(), SensitiveKeys: q.sensitiveKeys,
		Prefetch: cmp.Or(q.prefetch, q.usualPrefetch()), Declare: q.declaration(), Rate: q.rate,
	}
	if !q.choosesParking() {
		cfg.Policy.Ladder = nil // the same delays, but the library parks only if the service works for other messages
	}
	if q.request {
		cfg.Answer = handle // a handler whose result is sent as the reply
		return cfg
	}
	if q.brake.Share > 0 && (!q.hasRequests || q.choosesBrake()) {
		cfg.Brake = q.brake
	}
	cfg.Handler = func(ctx context.Context, m *holdfast.Message) error {
		_, err := handle(ctx, m)
		return err
	}
	return cfg
}

// buildConsumerConfig returns the configuration of the queue's consumer, and its workers if it has any. secrets names
// the environment variables that the settings have read, which a command must not inherit.
func (q *queueFlags) buildConsumerConfig(secrets []string, logger *slog.Logger) (holdfast.ConsumerConfig, *sidecar.Workers, error) {
	orderBy, err := sidecar.OrderKey(q.orderBy, logger.With("queue", q.name))
	if err != nil {
		return holdfast.ConsumerConfig{}, nil, err
	}
	if q.healthCheck, err = q.newHealthCheck(logger); err != nil {
		return holdfast.ConsumerConfig{}, nil, err
	}
	cfg, workers, err := q.configWithHandler(secrets, logger)
	cfg.OrderBy = orderBy
	cfg.StrictOrder = q.strictOrder
	cfg.HealthCheck = q.healthCheck
	return cfg, workers, err
}

// configWithHandler chooses the handler: an HTTP endpoint, the parent program, a command or workers.
func (q *queueFlags) configWithHandler(secrets []string, logger *slog.Logger) (holdfast.ConsumerConfig, *sidecar.Workers, error) {
	if q.flags.Changed("http") {
		handle, err := sidecar.HTTP(sidecar.HTTPConfig{
			URL: q.http, Token: q.token, Concurrency: q.concurrency, Reply: q.request, HoldsRefused: q.flags.Changed("hold"),
		})
		return q.config(handle), nil, err
	}
	timeout := cmp.Or(q.policy.Timeout, defaults.Timeout)
	if q.program != nil {
		q.programQueue = q.program.Queue(sidecar.ProgramQueueConfig{
			Name: q.givenName, Concurrency: cmp.Or(q.concurrency, 1), Batch: q.batch, BatchWait: q.batchWait,
			Timeout: timeout, Reply: q.request, Publisher: q.publisher, Stopping: q.program.stopping, HealthCheck: q.healthCheck,
			ReplyTo: q.replyTo, Logger: logger.With("queue", q.name),
		})
		return q.configWithOwnTimeout(timeout, q.programQueue.Handle), nil, nil
	}
	command := q.execConfig(secrets)
	if !q.worker {
		handle, err := sidecar.Exec(command)
		return q.config(handle), nil, err
	}
	workers, err := sidecar.NewWorkers(sidecar.WorkerConfig{
		ExecConfig: command, Processes: cmp.Or(q.concurrency, 1), Batch: q.batch, BatchWait: q.batchWait,
		Timeout: timeout, StartTimeout: max(timeout, defaultTimeout), Logger: logger.With("queue", q.name),
		RawOutput: q.rawOutput, Publisher: q.publisher,
	})
	return q.configWithOwnTimeout(timeout, workers.Handle), workers, err
}

// configWithOwnTimeout is config for workers and programs, whose handlers enforce --timeout themselves. The consumer's
// own timeout must then be much longer, because a message may also wait for a free worker, or run again after its batch
// has failed.
func (q *queueFlags) configWithOwnTimeout(timeout time.Duration, handle sidecar.Handler) holdfast.ConsumerConfig {
	cfg := q.config(handle)
	cfg.Policy.Timeout = batching.MessageTimeout(timeout, defaults.Timeout, maxTimeout)
	return cfg
}

func (q *queueFlags) execConfig(secrets []string) sidecar.ExecConfig {
	return sidecar.ExecConfig{Command: q.command, Reply: q.request, Without: func(name string) bool {
		return (cmdutil.IsSecretVariable(name) || slices.Contains(secrets, name)) && !slices.Contains(q.passEnv, name)
	}}
}
