package membroker

// This file has the broker's side of a failure store. A drain moves messages from a queue into that store, and a
// copy publisher publishes copies of them again. Consumers then report the outcome of each replayed message as a receipt
// ([broker.News]) to a receipt queue, or "box".

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

var _ broker.ReceiptSender = (*session)(nil)

// nativeTrusted is the key in [broker.Stored].Native, the driver's own data, that carries entry.trusted through a
// failure store. That flag says that no producer can have forged the message's failure headers.
const nativeTrusted = "ours"

// maxReceipts is how many receipts a receipt queue keeps. It drops the oldest for a new one.
const maxReceipts = 100_000

// Drain passes the messages of queue to keep in batches, until an error occurs. It implements [broker.Drainer]. It also
// flags the queue, so that other clients can learn from [Broker.Drained] that a failure store takes its messages.
func (b *Broker) Drain(ctx context.Context, queue string, limits broker.Batch, keep func(context.Context, []*broker.Stored) error) error {
	const noLimit = 0
	scan, _, err := b.startScan(ctx, queue, noLimit) // a drain is a scan that removes all it takes, and waits for more
	if err != nil {
		return err
	}
	defer scan.finish()
	err = b.withLock(ctx, func() { b.server.drained[queue] = true })
	for err == nil {
		err = scan.drainBatch(limits, keep)
	}
	return err
}

// drainBatch collects messages until the batch is full, or has waited limits.Wait for more. It removes them from the
// queue if keep succeeds.
func (scan *scanRun) drainBatch(limits broker.Batch, keep func(context.Context, []*broker.Stored) error) error {
	var batch []*broker.Stored
	var due <-chan time.Time // nil, and so never ready, until the queue runs empty with a batch begun
	size := 0
	timedOut := false
	for !timedOut && !limits.Full(len(batch), size) {
		m, changed, err := scan.drainOne()
		if err != nil {
			return err
		}
		if m != nil {
			batch = append(batch, m)
			size += len(m.Message.Body)
			continue
		}
		if due == nil && len(batch) > 0 {
			due = time.After(limits.Wait)
		}
		select {
		case <-changed:
		case <-scan.ctx.Done(): // drainOne returns the error
		case <-due:
			timedOut = true
		}
	}
	if err := keep(scan.ctx, batch); err != nil {
		return err
	}
	scan.broker.server.lock()
	defer scan.broker.server.unlock()
	for _, e := range scan.taken {
		scan.queue.remove(e)
	}
	scan.taken = nil
	return scan.err // if the scan has ended during keep, it has put the batch back, and nothing was removed
}

// drainOne takes the next message. If there is none, it returns a channel that is closed when the queue changes.
func (scan *scanRun) drainOne() (*broker.Stored, <-chan struct{}, error) {
	s, q := scan.broker.server, scan.queue
	s.lock()
	defer s.unlock()
	switch {
	case scan.err != nil:
		return nil, nil, scan.err
	case scan.ctx.Err() != nil:
		return nil, nil, scan.ctx.Err()
	case s.queues[q.name] != q: // also if a new queue has that name by now
		return nil, nil, fmt.Errorf("membroker: queue %q was deleted: %w", q.name, broker.ErrMissing)
	case len(q.ready) == 0:
		if q.changed == nil {
			q.changed = make(chan struct{})
		}
		return nil, q.changed, nil
	}
	e := q.take()
	scan.taken = append(scan.taken, e)
	const noPosition = 0
	m := scan.broker.formats.Attach(e.stored(q.name, noPosition))
	// A batch that went back is drained again, and the failure store must recognise its messages. So Ref and Message
	// are the same in each delivery, and only the Stored around them says that it is a redelivery.
	m.Ref = s.id + "-" + strconv.FormatUint(e.seq, 10)
	m.Redelivered = e.redelivered
	m.Message.Redelivered = false
	e.redelivered = true // in case the batch goes back
	if e.trusted {
		m.Native = map[string]string{nativeTrusted: "true"}
	}
	return m, nil, nil
}

// withLock calls f under the lock, if the client is usable.
func (b *Broker) withLock(ctx context.Context, f func()) error {
	b.server.lock()
	defer b.server.unlock()
	err := b.checkUsable(ctx)
	if err == nil {
		f()
	}
	return err
}

// Drained reports whether [Broker.Drain] has flagged queue. It implements [broker.Drainer].
func (b *Broker) Drained(ctx context.Context, queue string) (marked bool, err error) {
	err = b.withLock(ctx, func() { marked = b.server.drained[queue] })
	return marked, err
}

// Undrain removes the flag that [Broker.Drain] has set. It implements [broker.Drainer].
func (b *Broker) Undrain(ctx context.Context, queue string) error {
	return b.withLock(ctx, func() { delete(b.server.drained, queue) })
}

// OpenCopyPublisher implements [broker.Drainer]. The copy publisher is synchronous: Send and Return call done before they return.
func (b *Broker) OpenCopyPublisher(ctx context.Context) (broker.CopyPublisher, error) {
	c := &copyPublisher{broker: b}
	if err := b.withLock(ctx, func() { c.ctx, c.cancel = context.WithCancel(ctx) }); err != nil {
		return nil, err
	}
	return c, nil
}

// copyPublisher implements [broker.CopyPublisher].
type copyPublisher struct {
	broker *Broker
	ctx    context.Context
	cancel context.CancelFunc
}

// Send publishes a copy of m, or a reply to it, as a asks.
func (c *copyPublisher) Send(m *broker.Stored, a broker.Action, done func(error)) {
	switch {
	case a.Verb == broker.VerbCopy:
		done(c.store(entryOf(m).copyFor(m, a), a.Target))
	case a.Verb == broker.VerbReply && a.Reply != nil:
		to := broker.Target{Queue: m.Message.ReplyTo}
		done(c.store(newEntry(replyMessage(a.Reply, m.Message), to), to))
	default:
		done(fmt.Errorf("membroker: a copy publisher needs a copy or a reply: %w", broker.ErrConfig))
	}
}

// Return puts m back into the queue from which it was drained. The header [broker.HeaderImported] shows that it was put
// back. Its value is mark, a text that the caller chooses.
func (c *copyPublisher) Return(m *broker.Stored, mark string, done func(error)) {
	e := entryOf(m)
	e.message.Headers = withStamp(e.message.Headers, map[string]any{broker.HeaderImported: mark})
	done(c.store(e, broker.Target{Queue: m.Queue}))
}

// Close makes the publishes fail that wait for a blocked broker.
func (c *copyPublisher) Close() { c.cancel() }

func (c *copyPublisher) store(e *entry, to broker.Target) error {
	return c.broker.whenUnblocked(c.ctx, func() error { return c.broker.server.store(e, to) })
}

// entryOf rebuilds the entry of a drained message.
func entryOf(m *broker.Stored) *entry {
	from := m.Message.Origin
	return &entry{message: *m.Message, exchange: from.Exchange, key: from.Key, trusted: m.Native[nativeTrusted] != ""}
}

// Collect declares the receipt queue of box, and passes its receipts to keep in batches. It implements
// [broker.Collector].
func (b *Broker) Collect(ctx context.Context, box string, limits broker.Batch, keep func(context.Context, []broker.News) error) error {
	if err := broker.CheckReceiptQueue(box); err != nil {
		return err
	}
	if err := b.withLock(ctx, func() { b.server.declare(receiptQueue(box)) }); err != nil {
		return err
	}
	if err := keep(ctx, nil); err != nil { // an empty batch signals that the receipt queue exists
		return err
	}
	return b.Drain(ctx, receiptQueue(box), limits, broker.KeepReceipts(keep))
}

// SendReceipt adds n to the receipt queue of box, or drops it if there is no such queue. It implements [broker.ReceiptSender].
func (s *session) SendReceipt(box string, n broker.News) {
	body, err := json.Marshal(n)
	s.server.lock()
	defer s.server.unlock()
	if q := s.server.queues[receiptQueue(box)]; q != nil && err == nil {
		s.server.push(q, &entry{message: broker.Message{Body: body}})
		excess := max(0, len(q.ready)-maxReceipts)
		q.ready = q.ready[excess:] // drops the oldest
	}
}

func receiptQueue(box string) string { return Exchange + ".receipts." + box }
