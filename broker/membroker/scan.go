package membroker

// A scan shows an operator the messages of a queue, and keeps, copies or removes each one. It takes the messages out of
// the ready list as it goes, and puts the kept ones back in their old places when it finishes. A sift.Mover, which the
// drivers share, asks the caller about each message, and calls Begin and removeAll to carry out the answer.

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// scanRun is a running scan, or a running [Broker.Drain]. The server's lock guards it.
type scanRun struct {
	ctx    context.Context // ends a drain, or a wait for [Broker.Unblock]
	broker *Broker
	queue  *queue
	taken  []*entry // taken from the queue, and not removed
	err    error    // why it has ended
}

// Depth counts the ready messages of a queue, without those that a consumer has. It implements [broker.Sifter].
func (b *Broker) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	b.server.lock()
	defer b.server.unlock()
	if err := b.checkUsable(ctx); err != nil {
		return broker.Depth{}, err
	}
	q := b.server.queues[queue]
	if q == nil {
		return broker.Depth{}, fmt.Errorf("membroker: depth of %q: %w", queue, broker.ErrMissing)
	}
	return broker.Depth{Messages: len(q.ready), Consumers: len(q.consumers), ReadCost: readcost.Log}, nil
}

// Sift scans a queue, and does with each message what pick says. It implements [broker.Sifter]. Kept messages are
// unchanged, and do not count as delivered.
func (b *Broker) Sift(
	ctx context.Context, queue string, opts broker.SiftOptions,
	pick func(context.Context, *broker.Stored) (broker.Action, error),
) (broker.Sifted, error) {
	scan, limit, err := b.startScan(ctx, queue, opts.Limit)
	if err != nil {
		return broker.Sifted{}, err
	}
	defer scan.finish()
	run := sift.Run{Options: opts, Pick: pick}
	const maxCopied = 1                                          // messages that are copied and not yet removed
	mover := sift.NewMover(ctx, &run, maxCopied, scan.removeAll) // it keeps the counts in run.Sum up to date
	for run.Sum.Seen < limit {
		var e *entry
		e, err = scan.next(ctx)
		if e == nil { // the queue is empty, or err says why the scan has ended
			break
		}
		m := b.formats.Attach(e.stored(queue, run.Sum.Seen))
		over := mover.Visit(ctx, m, scannedMessage{scanRun: scan, entry: e, stored: m})
		if over {
			break
		}
	}
	err = mover.Finish(err) // waits for the last removal, and adds any error of pick or of a move
	return run.Sum, err
}

// startScan registers a scan. It also returns how many messages to visit: limit, or without one, as many as are ready
// now. That bound ends a scan even if messages keep arriving, such as its own copies.
func (b *Broker) startScan(ctx context.Context, queue string, limit int) (*scanRun, int, error) {
	b.server.lock()
	defer b.server.unlock()
	if err := b.checkUsable(ctx); err != nil {
		return nil, 0, err
	}
	q := b.server.queues[queue]
	if q == nil {
		return nil, 0, fmt.Errorf("membroker: browse %q: %w", queue, broker.ErrMissing)
	}
	if limit <= 0 {
		limit = len(q.ready)
	}
	scan := &scanRun{ctx: ctx, broker: b, queue: q}
	b.server.scans = append(b.server.scans, scan)
	return scan, limit, nil
}

// next takes the next message. It returns nil if the queue is empty, and an error if the scan has ended.
func (scan *scanRun) next(ctx context.Context) (*entry, error) {
	s := scan.broker.server
	s.lock()
	defer s.unlock()
	switch {
	case scan.err != nil:
		return nil, scan.err
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case len(scan.queue.ready) == 0:
		return nil, nil
	}
	e := scan.queue.take()
	scan.taken = append(scan.taken, e)
	return e, nil
}

// scannedMessage is a message that a scan has taken. It implements [sift.Message].
type scannedMessage struct {
	*scanRun
	entry  *entry
	stored *broker.Stored
}

// Begin publishes the copy or the reply that a asks for. That is synchronous, so confirm is nil. For a message that is
// just to be dropped it does nothing, and the mover calls removeAll.
func (h scannedMessage) Begin(_ context.Context, a broker.Action) (confirm func() error, err error) {
	switch a.Verb {
	case broker.VerbCopy:
		err = h.replace(h.entry.copyFor(h.stored, a), a.Target)
	case broker.VerbReply:
		err = h.reply(a.Reply)
	}
	return nil, err
}

func (h scannedMessage) reply(r *broker.Reply) error {
	if r == nil {
		return fmt.Errorf("membroker: browse: no reply was given: %w", broker.ErrConfig)
	}
	to := broker.Target{Queue: h.entry.message.ReplyTo}
	return h.replace(newEntry(replyMessage(r, &h.entry.message), to), to)
}

// replace publishes c and removes the original in one step. On success it returns [sift.ErrReplaced], which tells the
// caller that there is nothing left to remove.
func (h scannedMessage) replace(c *entry, to broker.Target) error {
	return h.broker.whenUnblocked(h.ctx, func() error {
		if h.err != nil {
			return h.err
		}
		if err := h.broker.server.store(c, to); err != nil {
			return err
		}
		h.remove(h.entry)
		return sift.ErrReplaced
	})
}

// removeAll removes the messages from the queue, and returns a result for each. If the scan has ended, they are back in
// the queue already, so all get its error.
func (scan *scanRun) removeAll(_ context.Context, list []scannedMessage) []error {
	s := scan.broker.server
	s.lock()
	defer s.unlock()
	if scan.err == nil {
		for _, h := range list {
			scan.remove(h.entry)
		}
	}
	return slices.Repeat([]error{scan.err}, len(list))
}

func (scan *scanRun) remove(e *entry) {
	scan.queue.remove(e)
	scan.taken = slices.DeleteFunc(scan.taken, func(t *entry) bool { return t == e })
}

// finish ends the scan, unless a fault or the client's Close has done so, and unregisters it.
func (scan *scanRun) finish() {
	s := scan.broker.server
	s.lock()
	defer s.unlock()
	scan.end(broker.ErrClosed)
	s.scans = slices.DeleteFunc(s.scans, func(o *scanRun) bool { return o == scan })
}

// end puts the kept messages back in order, without counting a delivery. If a message's retry delay or hold has ended
// meanwhile, it moves on to the queue that it came from.
func (scan *scanRun) end(reason error) {
	if scan.err != nil {
		return
	}
	scan.err = reason
	for _, e := range scan.taken {
		scan.queue.reinsert(e)
		if e.waitExpired {
			scan.broker.server.onWaitExpired(scan.queue, e)
		}
	}
	scan.taken = nil
	scan.queue.dispatch()
}

func (s *server) endScans(b *Broker, reason error) {
	for _, scan := range s.scans {
		if scan.broker == b {
			scan.end(reason)
		}
	}
}

// copyFor makes the copy of e that a asks for. m is e as the operator has seen it.
//
// A failed message has failure headers, with its error and its counts of attempts. A consumer believes those counts
// only in a "trusted" message, because a producer could forge them. With a.Fresh, the counts start again, and only the
// record of the past failure stays. Without it, the copy keeps the headers, and is trusted only if e is. A copy for an
// exchange is never trusted, like a producer's message.
func (e *entry) copyFor(m *broker.Stored, a broker.Action) *entry {
	from := &e.message
	inner, _ := m.Unwrapped()
	isWrapped := inner != m.Message // another library has wrapped the message in a report of its failure
	if a.Fresh && isWrapped {
		from = inner
		m = &broker.Stored{Message: inner, Capture: m.Capture} // so that History and FreshBody below use inner too
	}
	c := newEntry(from, a.Target)
	toQueue := a.Target.Queue != ""
	c.trusted = toQueue && (a.Fresh || e.trusted)
	if a.Fresh {
		c.message.Headers = freshHeaders(m.Message, from.Headers, m.History(a.Target))
		c.message.Body = slices.Clone(m.FreshBody()) // without a record of the failure that a library has put there
	}
	c.message.Headers = withStamp(c.message.Headers, a.Stamp) // extra headers, such as the id of the replay
	return c
}
