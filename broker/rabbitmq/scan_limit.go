package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"slices"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// Before RabbitMQ 4.3, a scan spends one delivery of each message that it gives back, and sees the count only when it has
// the message. So it replaces a message without a look left by a copy at the end of the queue, whose count starts again.

// checkFirstMessage refuses a scan that would have to replace messages, and may not. It takes one message to find out.
// That one goes back behind the others that were read before, so the next refusal falls on another.
func (s *scanRun) checkFirstMessage(ctx context.Context) error {
	in := s.reader
	if !in.taken.guardsLimit() || s.cost.Unknown != "" || s.singly || in.received > 0 {
		return nil
	}
	if !in.taken.isTooHigh(1) {
		in.remaining = 1
		first, err := s.next(ctx)
		if err != nil {
			return err
		}
		if first != nil {
			in.buffer = slices.Insert(in.buffer, 0, *first)
		}
		in.remaining = s.limit - in.received
		if !in.taken.isTooHigh(in.taken.highestCount()) {
			return nil
		}
	}
	router := newCopyRouter(s.conn, s.broker.layout(s.conn, broker.Subscription{}), nil)
	if _, err := router.declareRoute(ctx, routeKey{queue: s.queue, fresh: true}); !errors.Is(err, broker.ErrPermission) {
		return err
	}
	s.refused = true
	return classified(broker.ErrConfig, "%s", s.cost.WithCure(fmt.Sprintf("queue %q has no look left before its delivery limit of %d. "+
		"Do not try again, even with --allow-side-effects: each try counts for one message", s.queue, s.cost.Limit.Or(0))))
}

// replaceNearLimit runs after the last pick.
func (s *scanRun) replaceNearLimit(ctx context.Context) error {
	in := s.reader
	if !in.taken.guardsLimit() || s.refused || s.ch.IsClosed() || s.allRemoved() && in.received <= ackBurst {
		return nil
	}
	if err := in.takeRedelivered(ctx, s.depth); err != nil { // the return would take them, too late for a copy
		return err
	}
	messages := in.taken.list(in.taken.isTooHigh)
	replaced, err := s.copyAll(ctx, messages, s.removeOriginal)
	s.replaced = replaced
	if err != nil {
		return fmt.Errorf("%s of queue %q could not be replaced before the delivery limit, so do not look again: %w",
			textfmt.Count(len(messages)-s.replaced, "message"), s.queue, err)
	}
	return nil
}

func (s *scanRun) removeOriginal(m *amqp.Delivery, done func(error)) {
	s.reader.ack(pendingAck{tag: m.DeliveryTag, observer: noopObserver{}, done: done})
}

// copyAll puts a copy of each message at the end of the queue, and calls confirmed for it. It counts those that succeed.
func (s *scanRun) copyAll(ctx context.Context, messages []amqp.Delivery, confirmed func(m *amqp.Delivery, done func(error))) (copied int, failure error) {
	if len(messages) == 0 {
		return 0, nil
	}
	copies, err := s.broker.OpenCourier(ctx)
	if err != nil {
		return 0, err
	}
	defer copies.Close()
	outcomes := make(chan error, maxCopiesInFlight)
	done := func(err error) { outcomes <- err }
	for batch := range slices.Chunk(messages, maxCopiesInFlight) {
		for _, m := range batch {
			copies.Return(storedFromDelivery(&m, s.names, s.conn.server, s.queue), "", func(err error) {
				if err != nil {
					done(err)
					return
				}
				confirmed(&m, done)
			})
		}
		for range batch {
			if err := <-outcomes; err != nil {
				failure = err
			} else {
				copied++
			}
		}
		if failure != nil && !broker.OfOne(failure) {
			break
		}
	}
	return copied, failure
}

// outlook tells people where the scan has left the messages that stay.
func (s *scanRun) outlook() string {
	count := s.reader.taken.highestCount()
	switch {
	case s.replaced > 0:
		return fmt.Sprintf("%s had nearly reached the delivery limit, so Holdfast put copies at the end of the queue in their place; %s",
			textfmt.Count(s.replaced, "message"), s.cost.Outlook(count))
	case count == 0, s.refused:
		return ""
	case s.cost.LooksLeft(count) <= 0 && !s.singly:
		return s.cost.WithCure(s.cost.Outlook(count))
	}
	return s.cost.Outlook(count)
}
