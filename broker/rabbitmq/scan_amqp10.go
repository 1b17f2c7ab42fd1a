package rabbitmq

// AMQP 0.9.1 does not show the subject and some other properties of a message that was sent over AMQP 1.0, so a copy
// would lose them. Scans and drains read queues over AMQP 0.9.1. When one meets a dead letter that may have such
// properties, it reads the queue over AMQP 1.0 first. It puts the properties into a header, from which RabbitMQ
// restores them for the consumer of a copy.
//
// That read takes the messages and gives them back. So a scan or drain must first give back its own, and then starts
// again.

import (
	"context"
	"crypto/sha256"
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/amqp10"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// errHiddenProperties ends the channel of a drain, so that its messages can be read over AMQP 1.0.
var errHiddenProperties = errors.New("rabbitmq: a message may have properties of AMQP 1.0")

// propertyReadPause is how long a drain goes without AMQP 1.0 after a read has not found the message that it was made
// for.
const propertyReadPause = time.Minute

// messageIdentity matches a message across the two reads, by what both protocols show alike.
type messageIdentity struct {
	body              [sha256.Size]byte
	id, correlationID string
}

func identityOf(m *broker.Message) messageIdentity {
	return messageIdentity{sha256.Sum256(m.Body), m.ID, m.CorrelationID}
}

// hiddenProperties are what the read over AMQP 1.0 has found for the messages with one identity.
type hiddenProperties struct {
	section     string // the encoded properties section
	changesCopy bool   // a copy without the section would differ
	ambiguous   bool   // the messages have different sections
	left        int    // how many of the messages have not been restored yet; at 0, a further one needs a new read
}

// propertyReader restores the hidden properties for one scan or drain.
type propertyReader struct {
	broker *Broker
	queue  string

	found       map[messageIdentity]hiddenProperties // nil before the first read
	justRead    bool                                 // no message was looked up since the last read
	pausedUntil time.Time                            // no read is asked for until then
}

// restore gives m its hidden properties, if it is a dead letter of the broker that may have some. It reports false if
// the queue should be read for them first.
func (p *propertyReader) restore(ctx context.Context, m *broker.Stored) bool {
	// Only a message that the broker has dead-lettered is of interest. One with failure headers (Capture) is a copy by
	// Holdfast, and has nothing more to lose. One with the header has its properties already.
	if m.DeadLettered == "" || m.Capture != nil || m.Message.Headers[dlqformat.AMQP10Properties] != nil {
		return true
	}
	// A sign of that protocol is, for example, an x-opt- header.
	showsAMQP10 := dlqformat.HidesProperties(deadLetterOf(m), nil)
	if !showsAMQP10 && !p.broker.expectsAMQP10(ctx, p.queue) {
		return true
	}
	id := identityOf(m.Message)
	found := p.found[id]
	if found.left == 0 && p.justRead { // the read has not helped, so do not repeat it at once
		p.pausedUntil = time.Now().Add(propertyReadPause)
	}
	p.justRead = false
	switch {
	case found.left == 0: // unknown so far: ask for a read, unless that is paused or harmful
		return time.Now().Before(p.pausedUntil) || !p.mayRead(ctx)
	case found.ambiguous && found.changesCopy: // record that it has such properties, but not which
		m.Native = dlqformat.WithHiddenProperties(m.Native)
	case found.changesCopy, showsAMQP10 && !found.ambiguous:
		// In the second case the copy would be the same without the section. But a replay refuses a message that shows
		// a sign of AMQP 1.0 and lacks this header.
		m.Message.Headers[dlqformat.AMQP10Properties] = found.section
	}
	found.left--
	p.found[id] = found
	return true
}

// restoreAll restores the messages of a batch in order, and returns those before the first that needs a read.
func (p *propertyReader) restoreAll(ctx context.Context, batch []bufferedMessage) []bufferedMessage {
	for i, m := range batch {
		if !p.restore(ctx, m.Stored) {
			return batch[:i]
		}
	}
	return batch
}

// expectsAMQP10 reports whether any dead letter in queue may have come over AMQP 1.0, even if it shows no sign of that.
// That is so if the queue was read over that protocol before, or if the broker has clients that use it.
func (b *Broker) expectsAMQP10(ctx context.Context, queue string) bool {
	if _, readBefore := b.amqp10Queues.Load(queue); readBefore {
		return true
	}
	lookups := b.lookups.Load()
	return lookups != nil && lookups.HasAMQP10Clients != nil && lookups.HasAMQP10Clients(ctx)
}

// mayRead reports whether a read over AMQP 1.0 can help and does no harm. It cannot help before RabbitMQ 4, which
// converts a message when it is published. It does harm if it counts as a delivery, delays the messages, or deletes an
// auto-delete queue.
func (p *propertyReader) mayRead(ctx context.Context) bool {
	c, err := p.broker.consume.get(ctx)
	if err != nil || !c.server.convertsOnDelivery() {
		return false
	}
	info, err := p.broker.queueInfos.get(ctx, c, p.queue)
	return err == nil && !info.mayAutoDelete(p.queue) && readcost.Of(p.broker.readFacts(ctx, c, p.queue)).LeavesNoTrace()
}

// read reads the whole queue, since requeueing only a part would reorder a quorum queue. It then waits for the messages
// to be back. After an error the remaining messages go without their properties, and a replay refuses those that
// visibly came over AMQP 1.0.
func (p *propertyReader) read(ctx context.Context) {
	p.found = map[messageIdentity]hiddenProperties{}
	p.justRead = true
	p.broker.amqp10Queues.Store(p.queue, true)
	before, err := p.broker.Depth(ctx, p.queue)
	if err != nil {
		return
	}
	p.receive(ctx, before.Messages+scanWindow) // with a margin for messages that arrive meanwhile
	for end := time.Now().Add(recountTimeout); time.Now().Before(end); time.Sleep(recountPoll) {
		if now, err := p.broker.Depth(ctx, p.queue); err != nil || now.Messages >= before.Messages {
			return
		}
	}
}

// receive records up to limit messages. It closes its connection cleanly even if ctx ends, because a lost one counts as
// a delivery.
func (p *propertyReader) receive(ctx context.Context, limit int) {
	connected, disconnect := context.WithCancel(p.broker.ctx)
	defer disconnect()
	// ctx does not end the connection, so this timer does if the broker stops sending.
	stalled := time.AfterFunc(scanStallTimeout, disconnect)
	defer stalled.Stop()
	r, err := p.broker.consume.openAMQP10Receiver(connected, p.queue)
	if err != nil {
		return
	}
	defer r.Close()
	for r.Received() < limit && ctx.Err() == nil {
		encoded, err := r.Next()
		if err != nil || encoded == nil { // nil: the queue has no more
			return
		}
		stalled.Reset(scanStallTimeout)
		p.add(amqp10.Decode(encoded))
	}
}

// add records the properties of a message from the read, together with those of others that have its identity.
func (p *propertyReader) add(m *amqp10.Message) {
	id := identityOf(&broker.Message{Body: m.Body, ID: m.MessageId, CorrelationID: m.CorrelationId})
	known := p.found[id]
	differs := known.left > 0 && known.section != string(m.Properties)
	p.found[id] = hiddenProperties{
		section:     string(m.Properties),
		changesCopy: known.changesCopy || m.HidesProperties,
		ambiguous:   known.ambiguous || differs,
		left:        known.left + 1,
	}
}
