package inbox

// The inbox recognises a duplicate by the consumer's name and the message's id. This file finds that id, and checks
// that a database can store it. A replay is an operator's sending of a failed message back to its queue.

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/batching"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/store"
)

// The bounds of names, in bytes.
const (
	MaxConsumer  = 255
	MaxID        = 1024
	MaxAggregate = 1024 // of an entity whose events have an order: see [Latest]
	maxReplay    = 255  // of a replay's id
)

// ID identifies a message.
type ID struct {
	// Message is the message id from the producer. It is the same on every delivery and
	// every copy, and has 1 to [MaxID] bytes. For a consumer, two messages with the
	// same id, queue and type are one message.
	Message string

	// Replay is the id of the operator's replay that has brought the message, if there
	// was one. It is recorded, so that you can see which replay has applied a message.
	// It does not affect whether the message is a duplicate.
	Replay string

	// Queue and Type say where the message came from. If they differ from those of the id's record, the message is held:
	// see [Once]. If both are empty, they are those of the message that the handler has received.
	Queue string
	Type  string
}

// Of returns the id that m has from its producer, the id of the replay that has brought it,
// and its queue and type. The routing key stands in for a missing type, as in [holdfast.Route], and the
// exchange if there is no key either. For a consumer of several Kafka topics, the type includes the topic.
// Without a message id, it takes the id of Watermill, Celery, dramatiq, Laravel,
// NServiceBus, Rebus or CloudEvents, or else the one that SQS, Pub/Sub or Kafka has assigned.
// If the producer sends no message ids, build one from the body and the event's type:
//
//	id := inbox.Of(m)
//	id.Message = order.ID + "/paid"
func Of(m *holdfast.Message) ID {
	// The consumer wants to know whether a batch handler uses the inbox. This is a sign of that even if the handler does
	// not pass its context on.
	batching.NoteIdentified(m)
	return ID{Message: messageID(m), Replay: replayOf(m), Queue: m.Origin.Queue, Type: typeOf(m)}
}

// typeOf returns what tells m from other messages of its queue that have its id. That is its type, or else its routing
// key. The key of a message that was sent straight to its queue only repeats the queue's name, and does not count.
//
// The exchange is the last resort, because a true duplicate can come through another one, as after a delay queue of the
// service's own. A record's key on Kafka is often an order's number, which a payment shares with its refund. So a consumer
// of several topics adds the topic.
func typeOf(m *holdfast.Message) string {
	from, messageType := m.Origin, m.Type
	if messageType == "" && from.Key != from.Queue {
		messageType = from.Key
	}
	isKafkaRecord := dlqformat.IsKafkaRecord(m.Headers)
	topics, _, _ := strings.Cut(from.Queue, "/")
	hasSeveralTopics := topics == "*" || queuename.IsSeveralTopics(topics)
	wasDeadLettered := m.Headers["x-death"] != nil
	isOwnExchange := strings.Contains(from.Exchange, ".replay.") // through which Holdfast sends straight to a RabbitMQ queue
	switch {
	case isKafkaRecord && hasSeveralTopics && from.Exchange != "":
		return store.TypeInTopic(from.Exchange, messageType)
	case messageType != "", from.Key != "":
		return messageType
	case isKafkaRecord, strings.HasPrefix(from.Queue, from.Exchange+"/"), wasDeadLettered, isOwnExchange: // it says nothing about the message
		return ""
	}
	return from.Exchange
}

// newRecord returns the record of a message. An id that the handler has built without [Of] has neither queue nor type.
// It gets those of received, the message that the handler was called with, unless that is nil.
func newRecord(consumer string, id ID, received *holdfast.Message) store.Handled {
	handled := store.Handled{Consumer: consumer, ID: id.Message, Replay: id.Replay, Queue: id.Queue, Type: id.Type}
	hasOrigin := id.Queue != "" || id.Type != ""
	if !hasOrigin && received != nil {
		handled.Queue = received.Origin.Queue
		handled.Type = typeOf(received)
	}
	return handled
}

// messageID returns the producer's id of m, or else the broker's. The broker's is only the last resort, because it
// differs if the producer sends the message twice.
func messageID(m *holdfast.Message) string {
	// The drivers for SQS, Pub/Sub and Kafka put the broker's id into these headers, and may also use it as m.ID. A
	// message that was forwarded between brokers can have several. Then the one that equals m.ID counts, so that m.ID
	// is not mistaken for the producer's, or else the first.
	var brokersID string
	for _, name := range []string{"x-sqs-message-id", "x-pubsub-message-id", broker.HeaderPrefix + "record-position"} {
		if id, ok := m.Headers[name].(string); ok && (brokersID == "" || id == m.ID) {
			brokersID = id
		}
	}
	if isProducersID := m.ID != "" && m.ID != brokersID; isProducersID {
		return m.ID
	}
	return cmp.Or(dlqformat.MessageID(m.Headers, m.Body), brokersID) // dlqformat knows the ids of other libraries
}

// replayOf returns the id of the replay that has brought m, or "". It ignores a value that Holdfast cannot have
// written: anybody can set the header, and a bad value must not keep a message from being recorded.
func replayOf(m *holdfast.Message) string {
	var id string
	switch v := m.Headers[broker.HeaderReplayID].(type) {
	case string:
		id = v
	case []byte:
		id = string(v)
	}
	if id == "" || checkText("", id, maxReplay) != nil { // the error is not shown, so it needs no field's name
		return ""
	}
	return id
}

var errNoID = errors.New("the message has no id, so duplicates cannot be recognised: " +
	"let its producer set the message id, or take an id from the body (id := inbox.Of(m); id.Message = order.ID + \"/paid\")")

// checkKey refuses a consumer name or an id that can never be recorded. A retry cannot help, so its error makes the
// consumer park the message, which keeps it for a person.
func checkKey(consumer string, id ID) error {
	err := checkText("consumer", consumer, MaxConsumer)
	switch {
	case err != nil: // the consumer's name is reported first
	case id.Message == "":
		err = errNoID
	default:
		err = checkText("id.Message", id.Message, MaxID)
	}
	return parkAsInvalid(err)
}

// parkAsInvalid wraps err in store.ErrConfig, and in [holdfast.Park]. It returns nil for nil.
func parkAsInvalid(err error) error {
	if err == nil {
		return nil
	}
	return holdfast.Park(fmt.Errorf("inbox: %w: %w", store.ErrConfig, err))
}

// checkText refuses a text that a database's key column cannot hold. field names it in the error.
func checkText(field, s string, maxBytes int) error {
	switch {
	case s == "":
		return fmt.Errorf("%s must not be empty", field)
	case len(s) > maxBytes:
		return fmt.Errorf("%s must have at most %d bytes, not %d", field, maxBytes, len(s))
	case !utf8.ValidString(s) || strings.ContainsRune(s, 0):
		return fmt.Errorf("%s must be UTF-8 text without NUL, not %.40q", field, s)
	}
	return nil
}
