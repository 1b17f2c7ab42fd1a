package awssqs

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
)

// Publish implements [broker.Publisher]. A target is a queue; its key is the message group on a FIFO queue. If attributes,
// properties and Holdfast's fields add up to more than ten, they are packed into one attribute, which only Holdfast reads.
func (b *Broker) Publish(ctx context.Context, target broker.Target, m *broker.Message) error {
	if err := b.checkOpen(); err != nil {
		return err
	}
	url, err := b.resolveTarget(ctx, target)
	if err != nil {
		return err
	}
	a, fields := encodeAttributes(m)
	o := &outgoing{body: encodeBody(m.Body, a), attributes: a}
	p := &packedAttribute{Fields: fields}
	if fields[broker.HeaderReplayID] != nil || fields[broker.HeaderImported] != nil { // an operator's copy is not a new message
		p.ID = attributeText(a, HeaderMessageID)
		delete(a, HeaderMessageID)
	}
	b.setKey(o, p, url, target.Key)
	if isFIFO(url) && b.names.isCompanion(url, b.names.parked) { // as when it is parked: a scan sees only ten of a group
		p.Group, o.group = o.group, o.dedup
	}
	if len(a) > maxAttributes {
		p.Folded = fold(a)
		o.attributes = attributes{}
	}
	if err := o.pack(p); err != nil {
		return err
	}
	if o.size() > maxMessage {
		return fmt.Errorf("awssqs: %w: %d bytes with its attributes, and SQS takes %d", broker.ErrRefused, o.size(), maxMessage)
	}
	return b.client.sendBatch(ctx, url, []*outgoing{o})[0]
}

// resolveTarget finds the queue that a copy goes to.
func (b *Broker) resolveTarget(ctx context.Context, t broker.Target) (url string, err error) {
	queue := t.Queue
	if queue == "" {
		if t.Exchange != "" {
			return "", unsupported("publishing to topic %.200q: name the queue", t.Exchange)
		}
		queue = t.Key
	}
	if url, err = b.urlOf(ctx, queue); errors.Is(err, broker.ErrMissing) {
		err = fmt.Errorf("%w: %w", broker.ErrUnrouted, err)
	}
	return url, err
}

// defaultGroup is the default message group on a FIFO queue.
const defaultGroup = "holdfast"

// setKey sets a message's key, as its message group if possible.
func (b *Broker) setKey(o *outgoing, p *packedAttribute, url, key string) {
	fifo := isFIFO(url)
	if fifo && validGroup(key) {
		o.group = key
	} else {
		p.Key = key
	}
	if fifo && o.group == "" {
		o.group = defaultGroup
	}
	if fifo && o.dedup == "" {
		o.dedup = newID()
	}
}

// validGroup reports whether SQS takes s as a message group.
func validGroup(s string) bool {
	for _, r := range s {
		if r <= ' ' || r > '~' {
			return false
		}
	}
	return len(s) >= 1 && len(s) <= 128
}
