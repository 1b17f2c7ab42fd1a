package sidecar

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/inbox"
	"github.com/holdfast-mq/holdfast/internal/cli/declaration"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// maxProducers bounds the open channels of a worker that takes its destinations from its messages.
const maxProducers = 64

// publishTimeout is for each message of a verdict.
const publishTimeout = 30 * time.Second

var errBinaryKey = errors.New("a key that is not text can only be published on Kafka")

// workerPublication is a message that a worker publishes with its verdict.
type workerPublication struct {
	Exchange      string            `json:"exchange"`
	Queue         string            `json:"queue"`
	Key           string            `json:"key"`
	Body          []byte            `json:"body"`
	Headers       map[string]string `json:"headers"`
	MessageID     string            `json:"message_id"`
	OrderingKey   string            `json:"ordering_key"`
	CorrelationID string            `json:"correlation_id"`
	ContentType   string            `json:"content_type"`
	Type          string            `json:"type"`
	Mandatory     *bool             `json:"mandatory"`  // nil means true
	BinaryKey     bool              `json:"binary_key"` // Key stands for bytes, and must not arrive as text

	declaration.Settings
}

// mayBeUnrouted reports whether it is an event that needs no subscriber.
func (out workerPublication) mayBeUnrouted() bool {
	return out.Exchange != "" && out.Mandatory != nil && !*out.Mandatory
}

// declared is nil unless the destination is to be created.
func (out workerPublication) declared() (*holdfast.Declaration, error) {
	if out.Exchange != "" {
		return out.ForExchange(out.Exchange)
	}
	return out.ForQueue()
}

type producerKey struct{ exchange, queue, declaration string }

// Publisher sends what workers publish. It is safe for concurrent use. A nil Publisher sends nothing, for holdfast try.
type Publisher struct {
	// BinaryKeys says that the broker takes keys that are not text. Set it before the first message.
	BinaryKeys bool

	broker broker.Publisher

	mu        sync.Mutex
	producers map[producerKey]*holdfast.Producer
}

// NewPublisher opens nothing before the first message.
func NewPublisher(b broker.Publisher) *Publisher {
	return &Publisher{broker: b, producers: map[producerKey]*holdfast.Producer{}}
}

// Close leaves the broker open.
func (p *Publisher) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, producer := range p.producers {
		_ = producer.Close() // each message has had its own result
	}
}

// publish sends the messages in order, and returns the handler's error unless all are confirmed.
func (p *Publisher) publish(ctx context.Context, received *holdfast.Message, all []workerPublication) error {
	if p == nil || len(all) == 0 {
		return nil
	}
	if !dlqformat.IsKafkaRecord(received.Headers) && slices.ContainsFunc(all, func(out workerPublication) bool { return out.BinaryKey }) {
		return retry.outcome(typedError{errBinaryKey, "publish"}, 0)
	}
	memo := new(handlercall.Memo) // that of a batch knows no message
	memo.Begin(received)
	ctx = handlercall.WithMemo(ctx, memo)
	source := sourceDigest(received)
	for i, out := range all {
		out.MessageID = cmp.Or(out.MessageID, out.derivedID(source, i))
		sendCtx, cancel := context.WithTimeout(ctx, publishTimeout)
		err := p.send(sendCtx, out)
		cancel()
		switch {
		case errors.Is(err, broker.ErrUnreachable), errors.Is(err, broker.ErrUnknown), errors.Is(err, context.DeadlineExceeded):
			return outage.outcome(typedError{err, "publish"}, 0)
		case err != nil:
			return retry.outcome(typedError{err, "publish"}, 0)
		}
	}
	return nil
}

// send tries until ctx ends.
func (p *Publisher) send(ctx context.Context, out workerPublication) error {
	producer, kept, err := p.producerFor(out)
	if err != nil {
		return err
	}
	if !kept {
		defer func() { _ = producer.Close() }() // Publish has the result
	}
	err = producer.Publish(ctx, out.Key, out.message(traceOf(ctx)))
	if errors.Is(err, optional.ErrNoSubscriber) && out.mayBeUnrouted() {
		return nil
	}
	return err
}

func (p *Publisher) producerFor(out workerPublication) (producer *holdfast.Producer, kept bool, err error) {
	declared, err := out.declared()
	if err != nil {
		return nil, false, errors.New(declaration.WithSettingNames(err.Error()))
	}
	key := producerKey{exchange: out.Exchange, queue: out.Queue}
	if declared != nil {
		key.declaration = fmt.Sprintf("%#v", *declared)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if known := p.producers[key]; known != nil {
		return known, true, nil
	}
	producer, err = holdfast.NewProducer(p.broker, holdfast.ProducerConfig{
		Exchange: out.Exchange, Queue: out.Queue, Declare: out.Declare, Declaration: declared, Timeout: maxWait,
	})
	if err != nil || len(p.producers) >= maxProducers {
		return producer, false, err
	}
	p.producers[key] = producer
	return producer, true, nil
}

func (out workerPublication) message(trace map[string]string) *holdfast.Message {
	headers := map[string]any{}
	if out.Headers["traceparent"] == "" {
		for name, value := range trace {
			headers[name] = value
		}
	}
	for name, value := range out.Headers {
		headers[name] = value
	}
	return &holdfast.Message{
		ID: out.MessageID, Body: out.Body, Headers: headers, OrderingKey: out.OrderingKey,
		CorrelationID: out.CorrelationID, ContentType: out.ContentType, Type: out.Type,
	}
}

// sourceDigest is empty for a message without an id. It includes the body, because some producers give many messages one id.
func sourceDigest(m *holdfast.Message) string {
	id := inbox.Of(m).Message
	if id == "" {
		return ""
	}
	return fmt.Sprintf("%q %q %x", m.Origin.Queue, id, sha256.Sum256(m.Body))
}

// derivedID is a UUID that is the same in each attempt, so the next service's inbox recognizes a repeat.
func (out workerPublication) derivedID(source string, position int) string {
	if source == "" {
		return ""
	}
	b := sha256.Sum256(fmt.Appendf(nil, "%s %d %q", source, position, []string{out.Exchange, out.Queue, out.Key, out.Type, out.OrderingKey}))
	b[6] = b[6]&0x0f | 0x80 // version 8 of RFC 9562
	b[8] = b[8]&0x3f | 0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:16])
}
