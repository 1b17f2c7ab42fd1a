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
	"uuid"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/declaration"
	"github.com/holdfast-mq/holdfast/inbox"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/typed"
)

// maxProducers limits the producers that a [Publisher] keeps open, one for each destination. A worker may take its
// destinations from its messages, and so have any number of them.
const maxProducers = 64

// publishTimeout limits the time to publish one message that is attached to a verdict, or one reply.
const publishTimeout = 30 * time.Second

var errBinaryKey = errors.New("a key that is not text can only be published on Kafka")

// workerPublication is a message that a worker or a program asks the sidecar to publish, usually together with its
// verdict. It names either an exchange or a queue.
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
	Mandatory     *bool             `json:"mandatory"`  // fail if no queue takes it; nil means true
	BinaryKey     bool              `json:"binary_key"` // Key is "base64:…" for bytes, which only the Kafka driver decodes

	declaration.Settings // whether and how to create a missing destination
}

// mayBeUnrouted reports whether the message is an event that counts as sent even if no queue is bound for it.
func (out workerPublication) mayBeUnrouted() bool {
	return out.Exchange != "" && out.Mandatory != nil && !*out.Mandatory
}

// declared returns how to create a missing destination, or nil if it must exist.
func (out workerPublication) declared() (*holdfast.Declaration, error) {
	if out.Exchange != "" {
		return out.ForExchange(out.Exchange)
	}
	return out.ForQueue()
}

type producerKey struct{ exchange, queue, declaration string }

// Publisher sends the messages that workers and programs publish. It is safe for concurrent use. With a nil Publisher,
// as in the command holdfast try, the messages attached to a verdict are not sent.
type Publisher struct {
	// BinaryKeys says that the broker takes keys that are not text. Set it before the first message.
	BinaryKeys bool

	broker broker.Publisher

	mu        sync.Mutex
	producers map[producerKey]*holdfast.Producer
}

// NewPublisher returns a Publisher that opens a producer for each destination when it is first used.
func NewPublisher(b broker.Publisher) *Publisher {
	return &Publisher{broker: b, producers: map[producerKey]*holdfast.Producer{}}
}

// Close closes the producers, and leaves the broker open.
func (p *Publisher) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, producer := range p.producers {
		_ = producer.Close() // each message has had its own result
	}
}

// publish sends the messages attached to the verdict for received, in order. It returns nil if the broker has confirmed
// them all, and otherwise the handler's error, which makes received run again.
func (p *Publisher) publish(ctx context.Context, received *holdfast.Message, publications []workerPublication) error {
	if p == nil || len(publications) == 0 {
		return nil
	}
	onKafka := dlqformat.IsKafkaRecord(received.Headers)
	if !onKafka && slices.ContainsFunc(publications, func(out workerPublication) bool { return out.BinaryKey }) {
		return retry.outcome(typedError{errBinaryKey, "publish"}, noWait)
	}
	// Some brokers can drop a publication that a retry repeats, if it has the same deduplication id. The producer
	// derives that id from the received message, which it finds in a Memo in the context.
	memo := new(handlercall.Memo)
	memo.Begin(received)
	ctx = handlercall.WithMemo(ctx, memo)
	source := receivedDigest(received) // the input from which the publications' ids are derived
	for i, out := range publications {
		out.MessageID = cmp.Or(out.MessageID, out.derivedID(source, i))
		out.Headers = withReceivedValues(out.Headers, received)
		sendCtx, cancel := context.WithTimeout(ctx, publishTimeout)
		err := p.send(sendCtx, out, func() {})
		cancel()
		switch {
		case errors.Is(err, broker.ErrUnreachable), errors.Is(err, broker.ErrUnknown), errors.Is(err, context.DeadlineExceeded):
			// The broker does not answer, which is no fault of the message. ErrUnknown means that no confirmation came.
			return outage.outcome(typedError{err, "publish"}, noWait)
		case err != nil:
			return retry.outcome(typedError{err, "publish"}, noWait)
		}
	}
	return nil
}

// send publishes one message. It keeps trying while the broker is away, until ctx ends. sending is that of
// [holdfast.Producer.PublishPipelined].
func (p *Publisher) send(ctx context.Context, out workerPublication, sending func()) error {
	producer, kept, err := p.producerFor(out)
	if err != nil {
		return err
	}
	if !kept {
		defer func() { _ = producer.Close() }() // Publish has the result
	}
	err = producer.PublishPipelined(ctx, out.Key, out.message(traceOf(ctx)), sending)
	if errors.Is(err, optional.ErrNoSubscriber) && out.mayBeUnrouted() {
		return nil
	}
	return err
}

// producerFor returns a producer for the destination of out. If kept is false, maxProducers are open already, and the
// caller must close this one.
func (p *Publisher) producerFor(out workerPublication) (producer *holdfast.Producer, kept bool, err error) {
	declared, err := out.declared()
	if err != nil {
		// The error names command-line flags, but a worker gives these settings as JSON fields.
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
		Exchange: out.Exchange, Queue: out.Queue, Declare: out.Declare, Declaration: declared,
		Timeout: maxWait, // the context of each message sets the real limit
	})
	if err != nil {
		return producer, false, err
	}
	if len(p.producers) >= maxProducers {
		return producer, false, nil
	}
	p.producers[key] = producer
	return producer, true, nil
}

// message builds the message to publish. It adds the trace fields, unless the worker has set a trace of its own.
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
	typed.Restore(headers)
	return &holdfast.Message{
		ID: out.MessageID, Body: out.Body, Headers: headers, OrderingKey: out.OrderingKey,
		CorrelationID: out.CorrelationID, ContentType: out.ContentType, Type: out.Type,
	}
}

// receivedDigest identifies a received message for derivedID, and is empty if the message has no id. It includes the
// body, because some producers give many messages the same id.
func receivedDigest(m *holdfast.Message) string {
	id := inbox.Of(m).Message
	if id == "" {
		return ""
	}
	return fmt.Sprintf("%q %q %x", m.Origin.Queue, id, sha256.Sum256(m.Body))
}

// derivedID returns the default id of a publication, given its position in the verdict's list. It is a UUID that is the
// same in each attempt, so that the receiving service can recognize a duplicate. It is empty if source is, and the
// message then gets a random id.
func (out workerPublication) derivedID(source string, position int) string {
	if source == "" {
		return ""
	}
	b := sha256.Sum256(fmt.Appendf(nil, "%s %d %q", source, position, []string{out.Exchange, out.Queue, out.Key, out.Type, out.OrderingKey}))
	b[6] = b[6]&0x0f | 0x80 // version 8 of RFC 9562
	b[8] = b[8]&0x3f | 0x80 // the variant of RFC 9562
	return uuid.UUID(b[:]).String()
}
