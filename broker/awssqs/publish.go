package awssqs

// This file publishes a [broker.Message]. It is a producer's new message, a row of the outbox table in the
// application's database (m.Outbox is set), or a failed message that an operator has edited or imported. Whatever SQS
// has no place for, such as a routing key, travels in one attribute of JSON, the [packedAttribute]. If the message has
// too many attributes, they are "folded" into it too.

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/orderingkey"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/internal/driver/subscribers"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// Publish implements [broker.Publisher]. The target's Queue, or else its Exchange, is a queue, or the ARN of an SNS
// topic, a Lambda function or an event bus. Without either, its Key names the queue. On a FIFO queue, the Key is the
// message group, unless m has an ordering key. If attributes, properties and Holdfast's fields add up to more than ten,
// they are packed into one attribute, which only Holdfast reads.
func (b *Broker) Publish(ctx context.Context, target broker.Target, m *broker.Message) error {
	url, o, err := b.addressPublished(ctx, target, m)
	if err != nil {
		return err
	}
	return b.client.sendBatch(ctx, url, []*outgoing{o})[0]
}

// PublishMany implements [broker.Serial]. It sends up to ten messages in one call, and those of one message group of a FIFO
// queue one after the other.
func (b *Broker) PublishMany(ctx context.Context) (send broker.Send, end func()) {
	copies := &copyBuilder{broker: b, batchers: map[string]*batcher[pendingSend]{}}
	return sift.PublishMany(ctx, func(target broker.Target, m *broker.Message) (sift.PreparedCopy, error) {
		url, o, err := b.addressPublished(ctx, target, m)
		if err != nil {
			return sift.PreparedCopy{}, err
		}
		p := copies.inBatch(ctx, url, o) // p.Publish will add o to the next call for url
		if isFIFO(url) && b.names.isCompanion(url, b.names.parked) {
			// This is a parked queue, where failed messages wait for a person. There each has a group of its own, and a
			// replay restores their order from the times at which they were sent. So all get the same p.Key, which
			// makes each wait for the one before it.
			p.Key = url
		}
		return p, nil
	})
}

// addressPublished finds the URL or ARN of target, and encodes m for it.
func (b *Broker) addressPublished(ctx context.Context, target broker.Target, m *broker.Message) (url string, o *outgoing, err error) {
	if err := b.checkOpen(); err != nil {
		return "", nil, err
	}
	toExchange := target.Queue == "" && target.Exchange != ""
	editedByOperator := m.Outbox == nil && m.Headers[broker.HeaderEdited] != nil
	// For an edited message, an Exchange means "where it came from". That is read from the failed message, whose
	// producer could forge it, and so have the operator publish anywhere.
	if toExchange && editedByOperator {
		return "", nil, errNoOrigins
	}
	url, err = b.resolveTarget(ctx, target)
	if err != nil {
		return "", nil, err
	}
	o, err = b.encodePublished(url, target.Key, m)
	return url, o, err
}

// encodePublished builds the SQS message. key is the target's key. On a FIFO queue, either that or the message's
// ordering key becomes the message group.
func (b *Broker) encodePublished(url, key string, m *broker.Message) (*outgoing, error) {
	if !utf8.ValidString(key) {
		return nil, fmt.Errorf("awssqs: %w: a key must be UTF-8", broker.ErrRefused)
	}
	// keys.Native is the candidate for the message group. It is m's ordering key, and keys.Routing is then key. But if
	// m has not been given an ordering key explicitly, and is no outbox row, a key takes its place as keys.Native.
	m, keys := orderingkey.Split(m, key)
	attrs, fields := encodeAttributes(m)
	o := &outgoing{body: encodeBody(m.Body, attrs), attributes: attrs, isNew: !subscribers.IsOperatorCopy(m)}
	packed := &packedAttribute{Fields: fields}
	if fields[broker.HeaderReplayID] != nil || fields[broker.HeaderImported] != nil {
		// An operator's copy is not a new message, so it keeps the id and the trace of its original.
		packed.ID = attributeText(attrs, HeaderMessageID)
		o.trace = attributeText(attrs, sysTrace)
		if fields[broker.HeaderImported] != nil {
			packed.Sent = attributeText(attrs, dlqformat.SQSSentAt)
		}
		// The driver added some headers when it read the original. attrs is o.attributes, so this changes o.
		deleteAddedHeaders(attrs)
		if orderingKey := orderingkey.Of(m); orderingKey != "" { // then key is only the original's routing key
			keys = orderingkey.Keys{Native: orderingKey, Routing: key}
		}
	}
	if isFIFO(url) && m.DeduplicationID != "" {
		o.dedup = asIdentifier(m.DeduplicationID)
	}
	if isFIFO(url) && keys.Native == orderingkey.Of(m) { // the group comes from m, and key has not taken its place
		packed.Key = keys.Routing
		o.group = messageGroup(m)
		o.dedup = cmp.Or(o.dedup, deduplicationID(m, key))
	} else {
		b.setKey(o, packed, url, key)
	}
	o.setFairGroup(url, keys.Native, key)
	if isFIFO(url) && b.names.isCompanion(url, b.names.parked) {
		// SQS shows an operator only ten messages of a group, so each message in a parked queue (where failed messages
		// wait for a person) gets a group of its own.
		packed.Group = o.group
		o.group = o.dedup
	}
	return o, o.finish(url, m, packed)
}

// setFairGroup makes the target's key the message group for a standard SNS topic, whose fair queues share their
// consumers among the groups. It does not if the message has an ordering key (native) that differs.
func (o *outgoing) setFairGroup(url, native, key string) {
	if serviceOf(url) == serviceSNS && !isFIFO(url) && native == key && validGroup(key) {
		o.group = key
	}
}

// finish adds packed to o. If m.Wire records the form of the original, such as an SNS envelope, it restores that first.
func (o *outgoing) finish(url string, m *broker.Message, packed *packedAttribute) error {
	if m.Wire == "" {
		return o.packWithinLimits(packed)
	}
	if err := o.restoreOriginalForm(m); err != nil {
		return err
	}
	if len(o.attributes) == maxAttributes && isReplayTo(url, m) {
		// Adding packed would fold all ten attributes. A consumer must find them as they were, so the copy goes without
		// Holdfast's data.
		packed = &packedAttribute{}
	}
	return o.packWithinLimits(packed)
}

// messageGroup returns the FIFO group of m: its ordering key, or else the default. An outbox row without a key needs no
// order, so it gets its id as a group of its own.
func messageGroup(m *broker.Message) string {
	withoutKey := defaultGroup
	if m.Outbox != nil {
		withoutKey = m.Outbox.ID
	}
	return asIdentifier(cmp.Or(orderingkey.Of(m), withoutKey))
}

// deduplicationID identifies one publication of m. A FIFO queue confirms and drops a message with an id that it has
// seen lately. So an outbox row keeps its id when it is sent again, unless an operator has republished it on purpose.
// The header for that has a new value for each such request.
func deduplicationID(m *broker.Message, key string) string {
	if m.Outbox == nil {
		return newID()
	}
	id := m.Outbox.ID + "/" + key
	if n := m.Headers[broker.HeaderOutboxRepublished]; n != nil {
		id = fmt.Sprint(n, "/", id)
	}
	return asIdentifier(id)
}

// packWithinLimits adds p to o, and folds all attributes into p if there are too many. It refuses a message that is too
// large.
func (o *outgoing) packWithinLimits(p *packedAttribute) error {
	if len(o.attributes) > maxAttributes { // pack itself folds if there are exactly ten and p needs a place
		p.Folded = fold(o.attributes)
		o.attributes = attributes{}
	}
	if err := o.pack(p); err != nil {
		return err
	}
	if o.size() > maxMessage {
		return fmt.Errorf("awssqs: %w: %d bytes with its attributes, and SQS takes %d", broker.ErrRefused, o.size(), maxMessage)
	}
	return nil
}

// resolveTarget returns the URL of the target's queue, or the ARN of its topic, function or bus.
func (b *Broker) resolveTarget(ctx context.Context, t broker.Target) (url string, err error) {
	queue := cmp.Or(t.Queue, t.Exchange, t.Key)
	if serviceOf(queue) != "" {
		return queue, b.client.checkServiceTarget(queue)
	}
	if url, err = b.urlOf(ctx, queue); errors.Is(err, broker.ErrMissing) {
		err = fmt.Errorf("%w: %w", broker.ErrUnrouted, err) // a publisher's error for a message that no queue takes
	}
	return url, err
}

// defaultGroup is the default message group on a FIFO queue.
const defaultGroup = "holdfast"

// setKey makes key the message group if the queue is FIFO and SQS accepts the key, and otherwise puts it in packed. It
// also fills in the group and the deduplication id that a FIFO queue requires.
func (b *Broker) setKey(o *outgoing, packed *packedAttribute, url, key string) {
	fifo := isFIFO(url)
	if fifo && validGroup(key) {
		o.group = key
	} else {
		packed.Key = key
	}
	if fifo && o.group == "" {
		o.group = defaultGroup
	}
	if fifo && o.dedup == "" {
		o.dedup = newID()
	}
}

// asIdentifier returns s, or its hash if SQS does not take it as a group or a deduplication id.
func asIdentifier(s string) string {
	if validGroup(s) {
		return s
	}
	return fmt.Sprintf("%x", sha256.Sum256([]byte(s)))
}

// validGroup reports whether SQS takes s as a message group: 1 to 128 printable ASCII characters, without spaces.
func validGroup(s string) bool {
	for _, r := range s {
		if r <= ' ' || r > '~' {
			return false
		}
	}
	return len(s) >= 1 && len(s) <= 128
}
