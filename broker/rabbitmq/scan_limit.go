package rabbitmq

// A scan sees the delivery count only once it has the message. So instead of giving back a message that has no reads
// left, it replaces it by a copy at the end of the queue, whose count starts again.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
)

// countAfterFirstRead is the delivery count of a new message, once a scan has given it back.
const countAfterFirstRead = 1

// checkFirstMessage refuses a scan that would have to replace messages, but has no permission to publish the copies. It
// takes one message to see its count, unless the limit is too low even for a message that was never delivered.
//
// A refusal thus costs that message a delivery. A quorum queue puts it back behind the others that were read before, so
// the next try costs a different one.
//
// It checks nothing if a policy may hide the limit, if the scan reads as little as it can (singly), or if the scan
// already has messages from the command's previous one.
func (s *scanRun) checkFirstMessage(ctx context.Context) error {
	reader := s.reader
	// guardsLimit: giving back counts towards a known limit. Unknown is set if the policies could not be looked up.
	limitIsCertain := reader.taken.guardsLimit() && s.cost.Unknown == ""
	if !limitIsCertain || s.singly || reader.received > 0 {
		return nil
	}
	if !reader.taken.isTooHigh(countAfterFirstRead) {
		reader.remaining = 1 // so that the reader takes no second message
		first, err := s.next(ctx)
		if err != nil {
			return err
		}
		if first != nil {
			reader.buffer = slices.Insert(reader.buffer, 0, *first) // the scan still has to see it
		}
		reader.remaining = s.limit - reader.received // the rest of the scan
		if !reader.taken.isTooHigh(reader.taken.highestCount()) {
			return nil
		}
	}
	// Messages will need copies. Declaring the route for those, the queue's replay exchange (fresh), shows whether they
	// are permitted. Nothing is published, so the router needs no publisher.
	router := newCopyRouter(s.conn, s.broker.layout(s.conn, broker.Subscription{}), nil)
	if _, err := router.declareRoute(ctx, routeKey{queue: s.queue, fresh: true}); !errors.Is(err, broker.ErrPermission) {
		return err // nil if they are permitted
	}
	s.refused = true
	return classified(broker.ErrConfig, "%s", s.cost.WithRemedy(fmt.Sprintf("queue %q has no reads left before its delivery limit of %d. "+
		"Do not try again, even with --allow-side-effects: each try counts for one message", s.queue, s.cost.Limit.Or(0))))
}

// replaceNearLimit replaces the kept messages that must not be given back. It runs at the end of the scan.
func (s *scanRun) replaceNearLimit(ctx context.Context) error {
	reader := s.reader
	if s.cost.Level != readcost.Costs || s.refused || s.ch.IsClosed() { // Costs: a requeue counts towards a limit
		return nil
	}
	if s.allRemoved() && reader.received <= ackBurst {
		// Nothing goes back. With more than ackBurst acknowledgements, [scanRun.takeRest] may take one further message
		// to flush them before the close, and that one would go back.
		return nil
	}
	// Before the requeue, the scan takes all other messages that were requeued before, to keep their order. Do that
	// now, while they can still be replaced.
	if err := reader.takeRedelivered(ctx, s.depth); err != nil {
		return err
	}
	// If the limit is unknown, the scan normally counts the queue afterwards (checksShortfall), and puts back what was
	// dropped. With another reader, the count cannot show that. So replace every message that was given back before:
	// the other reader has broken the order anyway.
	if reader.taken.mayBeDropped() && s.checksShortfall() && s.hasOtherReader(ctx) {
		// A failure is no error: there may be no limit.
		_ = s.replace(ctx, reader.taken.tags(func(count int) bool { return count > countAfterFirstRead }))
	}
	return s.replace(ctx, reader.taken.tags(reader.taken.isTooHigh))
}

// hasOtherReader reports whether the queue has more consumers than the scan's own. A quorum queue still counts those
// after their cancel, as long as they have unacknowledged messages.
func (s *scanRun) hasOtherReader(ctx context.Context) bool {
	q, err := s.reader.inspect(ctx)
	return err == nil && q.Consumers > s.reader.consumersServed
}

// replace puts a copy of each message at the end of the queue, and acknowledges the original.
func (s *scanRun) replace(ctx context.Context, tags []uint64) error {
	left, err := s.copyAll(ctx, tags, func(tag uint64, done func(error)) {
		s.reader.ack(pendingAck{tag: tag, observer: noopObserver{}, done: done})
	})
	s.replaced += len(tags) - len(left)
	if err != nil {
		return fmt.Errorf("%s of queue %q could not be replaced before the delivery limit, so do not read it again: %w",
			textfmt.Count(len(left), "message"), s.queue, err)
	}
	return nil
}

// copyAll puts a copy of each message with one of these delivery tags at the end of the queue. For each copy that is
// stored it calls confirmed, which deals with the original and then calls done. It returns the tags of those that fail,
// and the last error. It gives up after an error that concerns more than one message.
func (s *scanRun) copyAll(ctx context.Context, tags []uint64, confirmed func(tag uint64, done func(error))) (left []uint64, failure error) {
	if len(tags) == 0 {
		return nil, nil
	}
	copies, err := s.broker.OpenCourier(ctx)
	if err != nil {
		return tags, err
	}
	defer copies.Close()
	for batch := range slices.Chunk(tags, maxCopiesInFlight) {
		if failure != nil && !broker.OfOne(failure) {
			left = append(left, batch...)
			continue
		}
		for i, err := range s.copyBatch(copies, batch, confirmed) {
			if err != nil {
				failure = err
				left = append(left, batch[i])
			}
		}
	}
	return left, failure
}

// copyBatch copies some messages at once, and returns the outcome of each when all are known.
func (s *scanRun) copyBatch(copies broker.Courier, tags []uint64, confirmed func(tag uint64, done func(error))) []error {
	outcomes := make([]error, len(tags))
	var pending sync.WaitGroup // the deferred Wait lets the callbacks fill outcomes before the caller sees it
	defer pending.Wait()
	for i, tag := range tags {
		pending.Add(1)
		done := func(err error) {
			outcomes[i] = err
			pending.Done()
		}
		m, err := s.reader.taken.stored(tag)
		if err != nil {
			done(err)
			continue
		}
		// Return publishes m to its own queue. With an empty mark, it sets no HeaderImported.
		copies.Return(m, "", func(err error) {
			if err != nil {
				done(err)
				return
			}
			confirmed(tag, done)
		})
	}
	return outcomes
}

// limitWarning returns a warning for people about how near the kept messages are to the delivery limit, or "". If
// messages were replaced, it says so. If none were and no reads are left, it adds how to lift the limit (WithRemedy).
// The scans of holdfast park (singly) omit that advice.
func (s *scanRun) limitWarning() string {
	count := s.reader.taken.highestCount()
	switch {
	case s.replaced > 0 && s.cost.Unknown != "": // Unknown says why the policies could not be looked up
		return fmt.Sprintf("to keep %s below any delivery limit, Holdfast put copies at the end of the queue in their place", textfmt.Count(s.replaced, "message"))
	case s.replaced > 0:
		return fmt.Sprintf("to keep %s below the delivery limit, Holdfast put copies at the end of the queue in their place; %s",
			textfmt.Count(s.replaced, "message"), s.cost.NearLimitWarning(count))
	case count == 0, s.refused: // nothing has counted, or the refusal has said it all
		return ""
	case s.cost.Limit.Known() && s.cost.ReadsLeft(count) <= 0 && !s.singly:
		return s.cost.WithRemedy(s.cost.NearLimitWarning(count))
	}
	return s.cost.NearLimitWarning(count)
}
