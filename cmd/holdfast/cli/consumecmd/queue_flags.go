package consumecmd

import (
	"io"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/brake"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/declaration"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/sidecar"
	"github.com/holdfast-mq/holdfast/internal/consumer/batching"
	"github.com/holdfast-mq/holdfast/internal/consumer/defaults"
)

const (
	// defaultCallTimeout limits one call of the service. The library gives a handler in Go 25 minutes, but the sidecar
	// trusts another process less.
	defaultCallTimeout = time.Minute

	// These three equal the library's default prefetch, and its limits for the prefetch and the timeout.
	defaultPrefetch = 100
	maxPrefetch     = 65535
	maxTimeout      = 24 * time.Hour

	maxBatch     = batching.MaxSize
	maxBatchWait = batching.MaxWait
)

// queueFlags say how one queue is consumed. newQueueFlags describes the fields that are flags. With --config or
// --stdio, each queue has its own queueFlags, which readQueues fills from its settings.
type queueFlags struct {
	name      string // the name on the broker
	givenName string // the name in the settings, which a parent program knows; it may differ on the embedded broker
	flags     *pflag.FlagSet

	// All queues of the process share these. Each may be nil.
	program   *parentProgram
	publisher *sidecar.Publisher
	rawOutput io.Writer

	// Set by buildConsumerConfig, and nil if the queue has none.
	healthCheck  sidecar.Probe
	programQueue *sidecar.ProgramQueue

	declare declaration.Settings // whether and how to create the queue if it is missing

	http    string
	token   string // sent to the endpoint; from the environment
	command string // --exec
	passEnv []string
	request bool // --request: each message is a request, whose caller waits for a reply
	replyTo []string

	// hasRequests says that a parent program answers some of this queue's messages as requests. By default such a queue
	// is then not paused by the brake or the program's health check. A pause would leave the callers waiting, and run
	// their requests after they have given up.
	hasRequests bool

	healthURL string
	rate      float64
	brokerID  string // lets holdfast serve tell this queue from one of the same name on another broker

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
	flags.BoolVar(&q.worker, "worker", false, "keep the command of --exec running: it reads a line for each message, and prints a verdict (docs/consume/sidecar.md)")
	flags.IntVar(&q.batch, "batch", 0, "give a worker up to `N` messages in one line")
	flags.DurationVar(&q.batchWait, "batch-wait", batching.DefaultWait, "how long a batch waits for more messages")
	flags.StringSliceVar(&q.passEnv, "pass-env", nil, "pass the environment variable `NAME` to the command of --exec (repeatable); by default the command gets no variables that hold credentials, such as AMQP_URL, DATABASE_URL and AWS_SECRET_ACCESS_KEY")
	flags.BoolVar(&q.request, "request", false, "treat messages as requests: use a short backoff schedule, and reply with the answer's body or the command's stdout")
	flags.StringSliceVar(&q.replyTo, "reply-to", nil, "with --request, also reply to this `QUEUE` (repeatable; * at the end matches any ending); without it, reply only to addresses that the broker itself made for a caller")
	flags.IntVar(&q.prefetch, "prefetch", 0, "how many unacknowledged messages the broker may send; by default it starts at 100, or twice as many as can be worked on at once, and adapts on RabbitMQ, JetStream and Kafka")
	flags.IntVar(&q.concurrency, "concurrency", 1, "how many messages to work on at once; with --worker, how many workers to run")
	flags.StringVar(&q.orderBy, "order-by", "", "work on messages with the same `KEY` one at a time, in order: ordering_key, body.FIELD, header.NAME, key or correlation_id")
	flags.BoolVar(&q.strictOrder, "strict-order", false, "never let later messages of a key pass an earlier one that has failed, even if all keys must wait (docs/consume/order.md)")
	flags.StringArrayVar(&q.sensitiveKeys, "sensitive-keys", nil, "discard messages whose original key matches this `GLOB` instead of parking them (repeatable; queue:NAME matches a whole queue); use it for messages that carry a token or password")
	q.declare.Add(flags)
	q.addPolicyFlags()
	q.addBrakeFlags()
	return q
}

func (q *queueFlags) addPolicyFlags() {
	flags := q.flags
	p := &q.policy
	flags.StringVar(&q.backoff, "backoff", "", "the `DELAYS` between attempts, one for each retry; default "+cmdutil.FormatBackoff(holdfast.Policy{Ladder: defaults.Backoff()})+
		", or with --request "+cmdutil.FormatBackoff(holdfast.RequestPolicy())+"; none means one attempt; --exhausted says what follows the last one")
	flags.DurationVar(&p.Hold, "hold", defaults.Hold, "how long a held message waits; if you set it, a 429 or 503 without Retry-After is held too")
	flags.IntVar(&p.Laps, "laps", defaults.Laps, "how many holds a message may go through before it is parked")
	flags.IntVar(&p.Crashes, "crashes", defaults.Crashes, "how many crashes a message may cause before it is parked without running again")
	flags.IntVar(&p.Tries, "tries", 1, "how many calls one attempt makes, a fraction of a second apart")
	flags.DurationVar(&p.Timeout, "timeout", defaultCallTimeout, "how long one call may take")
	flags.StringVar(&q.exhausted, "exhausted", "park", "after a message's last attempt, always park it, or always hold it first; if unset, it is parked if you set --backoff or configure the brake, and otherwise held while the service fails for others too")
	flags.Lookup("exhausted").DefValue = "" // the help must name no default, because that depends on other flags
}

func (q *queueFlags) addBrakeFlags() {
	flags := q.flags
	b, defaultBrake := &q.brake, defaults.Brake()
	flags.Float64Var(&b.Share, "brake", defaultBrake.Share, "the brake: pause the consumer when more than this `SHARE` of the messages fail; 0 turns it off; without the brake's flags, --strict-order and sensitive keys, park and malformed count only as 404 or 415")
	flags.IntVar(&b.Min, "brake-min", defaultBrake.Min, "the brake: how many messages must fail before it pauses the consumer")
	flags.DurationVar(&b.Window, "brake-window", defaultBrake.Window, "the brake: the period over which it counts failures")
	flags.DurationVar(&b.Probe, "brake-probe", defaultBrake.Probe, "the brake: how often to try one message; if that succeeds, the pause ends; 0 is never")
}
