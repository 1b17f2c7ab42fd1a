package holdfast

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/tracing"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
	"github.com/holdfast-mq/holdfast/internal/consumer/reconnect"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

const defaultPublishTimeout = 30 * time.Second

// ProducerConfig configures a producer. Set either Exchange or Queue.
type ProducerConfig struct {
	// Exchange is an exchange, a stream or a topic. Each queue that subscribes there gets the message.
	Exchange string

	// Queue is the only queue that gets the message, named as in [ConsumerConfig]. Kafka is an exception until a consumer
	// of Holdfast has read the queue: the message may then go to the queue's topic, where all groups get it.
	Queue string

	// Declare creates the Exchange or the Queue if it is missing.
	Declare bool

	// ExchangeType is the type of an exchange that Declare creates. Empty means topic.
	ExchangeType string

	// Timeout limits one call, with all its reconnects. 0 means 30 s.
	Timeout time.Duration

	// Declaration replaces the defaults of Declare, as when other clients declare the Queue too, and all must agree on
	// its arguments. With an Exchange, it must have a binding that names that exchange, and only the exchanges of its
	// bindings are created. It needs Declare, and excludes ExchangeType.
	Declaration *Declaration
}

func (c ProducerConfig) validate() error {
	var errs []error
	if (c.Exchange == "") == (c.Queue == "") {
		errs = append(errs, errors.New("producer: give either an Exchange or a Queue"))
	}
	if c.ExchangeType != "" && (!c.Declare || c.Exchange == "") {
		errs = append(errs, errors.New("producer: ExchangeType needs an Exchange and Declare"))
	}
	if c.Declaration != nil && (!c.Declare || c.ExchangeType != "") {
		errs = append(errs, errors.New("producer: Declaration needs Declare, and excludes ExchangeType"))
	}
	if c.Declaration != nil && c.Exchange != "" && !slices.ContainsFunc(c.Declaration.Bindings, func(b Binding) bool { return b.Exchange == c.Exchange }) {
		errs = append(errs, errors.New("producer: Declaration needs a binding that names the Exchange"))
	}
	if c.Timeout < 0 {
		errs = append(errs, fmt.Errorf("producer: Timeout must be positive, not %v", c.Timeout))
	}
	return errors.Join(errs...)
}

// declaration returns what to declare, or nil unless Declare is set. An exchange is declared by a binding that names
// it.
func (c ProducerConfig) declaration() *Declaration {
	switch {
	case !c.Declare:
		return nil
	case c.Declaration != nil:
		return c.Declaration
	case c.Queue != "":
		return &Declaration{}
	}
	return &Declaration{Bindings: []Binding{{Exchange: c.Exchange, ExchangeType: c.ExchangeType}}}
}

// Producer publishes to one destination, at least once. Its methods may be called
// concurrently. To publish as part of a database transaction, use package outbox.
type Producer struct {
	cfg    ProducerConfig
	sender *producerSender
	server optional.ServerProcessFinder // nil unless Holdfast runs the broker's process itself

	mu     sync.Mutex
	closed bool
	calls  sync.WaitGroup // grows only under mu, before closed is set
}

// NewProducer makes a producer on b, which connects at its first publish. The error is of
// class [broker.ErrConfig].
func NewProducer(b broker.Publisher, cfg ProducerConfig) (*Producer, error) {
	cfg.Timeout = cmp.Or(cfg.Timeout, defaultPublishTimeout)
	err := cfg.validate()
	if b == nil {
		err = errors.Join(err, errors.New("producer: the broker must not be nil"))
	}
	if err != nil {
		return nil, fmt.Errorf("holdfast: %w: %w", broker.ErrConfig, err)
	}
	server, _ := b.(optional.ServerProcessFinder)
	return &Producer{cfg: cfg, sender: newProducerSender(b, cfg), server: server}, nil
}

// Publish sends a copy of m, and returns nil once the broker has stored it. key is the routing key, subject or tag. The
// copy gets a random UUID if m has no ID, and none of the headers in which Holdfast records a failure. Once package
// telemetry is set up, it carries the trace of ctx.
//
// Kafka, SQS and Pub/Sub do not route by key. There, the record key, message group or ordering key is the first of
// these: the OrderingKey that you have set, key, and the OrderingKey with which a handler has received m.
//
// If the connection is lost, Publish reconnects and sends the copy again with the same id,
// until ctx or the Timeout ends. After an error of class [broker.ErrUnknown] or
// [broker.ErrPartly], the message may still arrive. After any other, it will not.
// [broker.ErrUnrouted] means that no queue subscribes to it.
func (p *Producer) Publish(ctx context.Context, key string, m *Message) error {
	return p.PublishBatch(ctx, key, []*Message{m})[0]
}

// PublishBatch is [Producer.Publish] for several messages, with one result for each. It is not atomic. The messages go
// out in order. To a Queue, those with the same OrderingKey or key keep their order through a lost connection, though
// some may arrive twice. Any other message that is sent again may arrive after later ones.
func (p *Producer) PublishBatch(ctx context.Context, key string, messages []*Message) []error {
	if !p.beginCall() {
		return slices.Repeat([]error{fmt.Errorf("holdfast: the producer is closed: %w", broker.ErrClosed)}, len(messages))
	}
	defer p.calls.Done()
	ctx, cancel := context.WithTimeout(ctx, p.cfg.Timeout)
	defer cancel()
	// A handler that is retried publishes the same messages again. So inside a handler, except in most batches, each
	// gets an id that is derived from its content and from the handled message, by which a broker can drop those
	// duplicates. memo tracks the ids that this call of the handler has used.
	memo := handlercall.MemoOf(ctx) // nil outside of a handler, where it gives no ids
	target := broker.Target{Queue: p.cfg.Queue, Exchange: p.cfg.Exchange, Key: key}
	trace := tracing.Headers(ctx)
	all := make([]*outgoingMessage, len(messages))
	for i, m := range messages {
		all[i] = newOutgoingMessage(m)
		all[i].message.DeduplicationID = memo.ReserveDeduplicationID(target, &all[i].message)
		p.addTrace(&all[i].message, trace) // after the id, which must not depend on the attempt's trace
	}
	p.sendUntilFinal(ctx, key, slices.Clone(all)) // it removes messages from its slice
	errs := make([]error, len(all))
	for i, m := range all {
		if err := m.result(ctx); err != nil {
			memo.ReleaseDeduplicationID(m.message.DeduplicationID) // the handler may try again with the same id
			errs[i] = fmt.Errorf("holdfast: publishing to %q: %w", cmp.Or(p.cfg.Exchange, p.cfg.Queue), p.explainTimeout(err))
		}
	}
	return errs
}

// explainTimeout adds to a timeout what is known about the broker's process, if Holdfast runs that itself. The driver
// would say that in its own error, but the producer can give up before it has one.
func (p *Producer) explainTimeout(err error) error {
	if p.server == nil || !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return optional.WithExplanation(err, p.server.ServerProcess(), optional.Silent) // Silent: the symptom is no answer
}

// sendUntilFinal sends the messages again and again, with a backoff, until ctx ends or each is final: it has a result
// that no further try can change. The sender records the results in the messages.
func (p *Producer) sendUntilFinal(ctx context.Context, key string, pending []*outgoingMessage) {
	for try := 0; ctx.Err() == nil; try++ {
		pending = slices.DeleteFunc(pending, func(m *outgoingMessage) bool { return m.final })
		if len(pending) == 0 {
			return
		}
		if try > 0 && !wait.Sleep(ctx, reconnectDelay(try-1)) {
			return
		}
		p.sender.send(ctx, key, pending)
	}
}

// reconnectDelay returns a random wait below an exponential bound, so that producers do not reconnect all at once.
func reconnectDelay(earlierFailures int) time.Duration {
	return rand.N(wait.Backoff(earlierFailures, reconnect.InitialBackoff, reconnect.MaxUnavailableBackoff))
}

// beginCall registers a call for Close to wait for. It returns false if the producer is closed.
func (p *Producer) beginCall() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.closed {
		p.calls.Add(1)
	}
	return !p.closed
}

// Close refuses new messages and waits for the running calls. It leaves the broker open.
func (p *Producer) Close() error {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.calls.Wait()
	return p.sender.close()
}

// maxTraceHeader is the longest value of a trace header that is added, in bytes. It keeps large baggage from making a
// message too large, and is Pub/Sub's limit for an attribute.
const maxTraceHeader = 1 << 10

// addTrace adds the caller's trace headers to m. It leaves m alone if that has a trace of its own, or no room for more
// headers: tracing must not change how a message is sent.
func (p *Producer) addTrace(m *Message, trace map[string]string) {
	if len(trace) == 0 {
		return
	}
	added := map[string]any{}
	for name, value := range trace {
		if _, has := m.Headers[name]; has {
			return // m has a trace of its own
		}
		if len(value) <= maxTraceHeader {
			added[name] = value
		}
	}
	if limiter, isLimited := p.sender.broker.(optional.HeaderLimiter); isLimited && len(added) > limiter.SpareHeaders(m) {
		return
	}
	maps.Copy(added, m.Headers)
	m.Headers = added
}
