// Package producer does the work of holdfast.Producer: it sends each message until its result is final. Start with
// [Producer.PublishBatch]. sender.go chooses the way to the broker, and pipeline.go keeps a queue's order.
package producer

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
)

// Config is a holdfast.ProducerConfig that has its defaults and has been checked.
type Config struct {
	Exchange    string
	Queue       string
	Timeout     time.Duration
	Declaration *broker.Declaration // nil to declare nothing
	Log         broker.DeclareLog
}

// Producer publishes to one destination. Its methods may be called concurrently.
type Producer struct {
	cfg            Config
	sender         *producerSender
	explainSilence func(timeout error) error // nil unless Holdfast runs the broker's process itself
	spareHeaders   func(*broker.Message) int // nil unless the broker takes only a few headers

	mu     sync.Mutex
	closed bool
	calls  sync.WaitGroup // grows only under mu, before closed is set
}

// New makes a producer, which connects at its first publish.
func New(b broker.Publisher, cfg Config) *Producer {
	tools := broker.ToolsOf(b)
	return &Producer{cfg: cfg, sender: newProducerSender(b, cfg), explainSilence: tools.ExplainSilence, spareHeaders: tools.SpareHeaders}
}

// PublishBatch sends copies of the messages, and returns one result for each. It calls sending, perhaps several times
// or never, once a later call cannot overtake them.
func (p *Producer) PublishBatch(ctx context.Context, key string, messages []*broker.Message, sending func()) []error {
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
	p.sendUntilFinal(ctx, key, slices.Clone(all), sending) // it removes messages from its slice
	errs := make([]error, len(all))
	for i, m := range all {
		if err := m.result(ctx); err != nil {
			memo.ReleaseDeduplicationID(m.message.DeduplicationID) // the handler may try again with the same id
			memo.AddInboxUse(handlercall.PublishFailed)
			errs[i] = fmt.Errorf("holdfast: publishing to %q: %w", cmp.Or(p.cfg.Exchange, p.cfg.Queue), p.explainTimeout(err))
		} else {
			memo.AddInboxUse(handlercall.Published)
		}
	}
	return errs
}

// explainTimeout adds to a timeout what is known about the broker's process, if Holdfast runs that itself. The driver
// would say that in its own error, but the producer can give up before it has one.
func (p *Producer) explainTimeout(err error) error {
	if p.explainSilence == nil || !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return p.explainSilence(err)
}

// sendUntilFinal sends the messages again and again, with a backoff, until ctx ends or each is final: it has a result
// that no further try can change. The sender records the results in the messages.
func (p *Producer) sendUntilFinal(ctx context.Context, key string, pending []*outgoingMessage, sending func()) {
	for try := 0; ctx.Err() == nil; try++ {
		pending = slices.DeleteFunc(pending, func(m *outgoingMessage) bool { return m.final })
		if len(pending) == 0 {
			return
		}
		if try > 0 && !wait.Sleep(ctx, reconnectDelay(try-1)) {
			return
		}
		p.sender.send(ctx, key, pending, sending)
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
func (p *Producer) addTrace(m *broker.Message, trace map[string]string) {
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
	if p.spareHeaders != nil && len(added) > p.spareHeaders(m) {
		return
	}
	maps.Copy(added, m.Headers)
	m.Headers = added
}
