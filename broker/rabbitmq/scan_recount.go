package rabbitmq

// A policy may set a delivery limit that a scan cannot see. So it counts the queue again afterwards. If messages are
// missing (a shortfall), it publishes the copies that it has kept.

import (
	"context"
	"errors"
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/topology"
)

// checksShortfall reports whether giving messages back may make the broker drop some. That leaves out Holdfast's delay
// queues (rungs), which send a message at its limit back to its consumer.
func (s *scanRun) checksShortfall() bool {
	return s.cost.Level == readcost.Costs && s.names.Place(s.queue) != topology.PlaceRung
}

// keptCount is how many deliveries the scan gives back.
func (s *scanRun) keptCount() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reader.received - s.removed - s.replaced
}

// recount waits until the queue has the kept messages again. If they may have been dropped, it deals with a shortfall,
// or warns that it cannot tell.
func (s *scanRun) recount(ctx context.Context) {
	if s.cost.Delays { // RabbitMQ's delayed retry hides requeued messages from the count
		return
	}
	kept := s.keptCount()
	if kept == 0 || !s.checksShortfall() {
		_, _ = s.reader.awaitDepth(ctx, s.depthAfterRemovals(), recountTimeout) // only a courtesy to the next reader
		return
	}
	expected := s.beforeReturn.Messages + kept

	q, err := s.reader.await(ctx, 2*recountTimeout, func(q amqp.Queue) bool {
		// A quorum queue counts a cancelled consumer until it has taken its messages back.
		requeueIsOver := s.queueType == queueQuorum && q.Consumers == 0
		return q.Messages >= expected || requeueIsOver
	})
	missing := expected - q.Messages
	switch {
	case err == nil && missing <= 0: // all are back
	case err != nil:
		s.readSession.SetWarning(s.queue, "it could not be counted again after this read: "+unprefixedText(err))
	case q.Consumers > 0 || s.beforeReturn.Consumers > s.reader.consumersServed:
		s.readSession.SetWarning(s.queue, "it could not be counted again after this read, because another client reads it")
	default:
		s.handleShortfall(ctx, missing)
	}
}

func (s *scanRun) depthAfterRemovals() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	// Seen is higher if an earlier connection still had messages when the depth was read.
	return max(s.depth, s.totals.Seen) - s.removed
}

// handleShortfall publishes copies of the messages that an unknown limit has probably dropped. It reports any others
// that are missing, as an error of the whole command or as an incomplete result.
func (s *scanRun) handleShortfall(ctx context.Context, missing int) {
	dropped := s.reader.taken.droppedFirst(missing)
	left, err := s.copyAll(ctx, dropped, func(_ uint64, done func(error)) { done(nil) })
	restored := len(dropped) - len(left)
	if restored > 0 {
		s.readSession.SetWarning(s.queue, s.cost.WithRemedy(fmt.Sprintf("RabbitMQ dropped or dead-lettered %s as this read ended, probably at a policy's delivery limit. "+
			"Holdfast has put copies back, at the end of the queue", textfmt.Count(restored, "message"))))
	}
	if restored >= missing && err == nil {
		return
	}
	shortfall := fmt.Sprintf("%s is missing %s after this read. RabbitMQ has dropped or dead-lettered them, as at a delivery limit, or another client has taken them",
		s.queue, textfmt.Count(max(missing-restored, len(left)), "message"))
	if err != nil {
		shortfall += ". Holdfast could not put them back: " + unprefixedText(err) + s.rescue(left)
	}
	if s.readSession != nil {
		s.readSession.Fail(errors.New(shortfall))
		return
	}
	s.updateTotals(func(n *broker.Sifted) { n.Incomplete = shortfall }, silently)
}

// rescue writes the messages that could not be put back into a file. It returns a sentence on the result, to append to
// an error, or "" if there is no way to save them.
func (s *scanRun) rescue(tags []uint64) string {
	if s.save == nil {
		return ""
	}
	path, err := s.save(func(yield func(*broker.Stored, error) bool) {
		for _, tag := range tags {
			if !yield(s.reader.taken.stored(tag)) {
				return
			}
		}
	})
	if err != nil {
		return ". Saving them has failed too: " + err.Error()
	}
	return fmt.Sprintf(". Holdfast has saved %s. With a login that may write, run: holdfast import %s", textfmt.Count(len(tags), "message"), textfmt.ShellWord(path))
}
