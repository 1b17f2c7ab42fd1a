package rabbitmq

// This file starts, pauses and cancels the AMQP consumer of a session, and receives its deliveries. A session can run
// several, one after the other, on its channel: changing the prefetch needs a new one.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/topology"
)

// Consume implements [broker.Session].
func (s *session) Consume(ctx context.Context, prefetch int) error {
	if prefetch < 1 || prefetch > maxPrefetch {
		return classified(broker.ErrConfig, "prefetch must be 1 to %d, not %d", maxPrefetch, prefetch)
	}
	// A new session may ask the broker for its time, on the same connection. Do not bury the answer under messages.
	if prefetch > maxPrefetchDuringClockSync {
		s.awaitClockSync(ctx)
	}
	return s.withChannelLock(ctx, func() error { return s.consume(ctx, prefetch) })
}

// consume is Consume for a caller who holds the session's channelLock.
func (s *session) consume(ctx context.Context, prefetch int) error {
	if err := s.checkCanConsume(); err != nil {
		return err
	}
	// With a strict order, one replica of the service consumes at a time. The standby subscribes once it has the lock
	// for that, which is kept on the broker.
	if s.lock.needed() {
		return (&standby{session: s, prefetch: prefetch}).begin(ctx)
	}
	return s.subscribe(ctx, prefetch)
}

// subscribe starts a consumer. It also starts to bring back held messages: those that wait in a queue of their own
// after failures. An error ends the session.
func (s *session) subscribe(ctx context.Context, prefetch int) error {
	s.acks.setPrefetch(prefetch)
	tag := s.nextTag(prefetch)
	var feed <-chan amqp.Delivery
	asked := time.Now()
	err := callEach(ctx, s.conn,
		// The prefetch applies to this consumer only, so the next one on this channel may have another.
		func() error { return s.ch.Qos(prefetch, noByteLimit, perConsumer) },
		func() (err error) {
			// The arguments only tell operators the service's version, and how long it holds messages.
			feed, err = s.ch.Consume(s.sub.Queue, tag, manualAck, notExclusive, allowLocal, awaitReply, amqp.Table{
				topology.ArgRelease: broker.CutText(strings.ToValidUTF8(s.sub.Release, ""), maxName), topology.ArgHold: s.sub.Hold.Milliseconds(),
			})
			return err
		})
	if err != nil {
		// A replicated queue without a majority breaks the connection on each try, so move it away from other queues.
		if breaksConnection(err) && s.queueType != queueClassic {
			s.broker.pool.isolate(s.sub.Queue)
		}
		return s.endWith(classifyRefusal(fmt.Sprintf("queue %q", s.sub.Queue), []grant{{Right: "read", Kind: "queue", Name: s.sub.Queue}}, err))
	}
	s.roundTrip.Store(int64(time.Since(asked) / 2)) // there were two requests
	s.mu.Lock()
	s.feeds = append(s.feeds, feed)
	s.confirmedTag = tag
	s.paused = false
	s.wakeReceivers()
	s.mu.Unlock()
	if s.hold != nil && s.returnRoute.mayPublish() { // they come back as copies, which needs the permission to publish
		s.hold.start()
	}
	return nil
}

const (
	maxPrefetch = 65535 // AMQP has 16 bits for it

	// maxPrefetchDuringClockSync is the largest prefetch that may start while the request for the broker's time is open.
	// With more, the answer could arrive too late, behind the messages.
	maxPrefetchDuringClockSync = 64
)

// checkCanConsume returns an error if the session has ended, consumes already, or waits for its turn.
func (s *session) checkCanConsume() error {
	if err := s.Err(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tag != "" || s.standby != nil {
		return errors.New("rabbitmq: the session is already consuming: pause it first")
	}
	return nil
}

// nextTag names a consumer. It records the tag and the prefetch before the request, because the broker may cancel the
// consumer at once. Even its first message can end the connection before the broker answers, and the search for that
// message needs the prefetch.
func (s *session) nextTag(prefetch int) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.consumerSeq++
	// After the broker's consumer timeout, allTags marks every delivery as possibly taken back. Limit that to those
	// that have come so far, since it does not affect the new consumer's.
	s.maybeOverdueUpTo.CompareAndSwap(allTags, s.latestTag.Load())
	s.prefetch = prefetch
	name := broker.CutText(cmp.Or(s.sub.Name, s.broker.conf.Name), maxName)
	s.tag = fmt.Sprintf("%s %d", name, s.consumerSeq)
	return s.tag
}

// Pause implements [broker.Session].
func (s *session) Pause(ctx context.Context) error {
	if err := s.Err(); err != nil {
		return err
	}
	if err := s.stopConsumer(ctx); err != nil {
		return s.endWith(err)
	}
	return nil
}

func (s *session) stopConsumer(ctx context.Context) error {
	return s.withChannelLock(ctx, func() error { return s.cancelConsumer(ctx) })
}

func (s *session) setPaused(paused bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.paused = paused
	s.wakeReceivers()
}

// cancelConsumer pauses the session: it ends a wait for its turn, or cancels the running consumer and releases the lock
// of a strict order. The caller holds the session's channelLock.
func (s *session) cancelConsumer(ctx context.Context) error {
	if s.standby != nil {
		s.standby = nil
		s.setPaused(true)
	}
	s.mu.Lock()
	tag := s.tag
	// From here on, a health probe must not expect the broker to count this consumer.
	s.confirmedTag = ""
	s.mu.Unlock()
	if tag == "" {
		return nil
	}
	if err := s.cancelAfterInflight(ctx, tag); err != nil { // may wait for the deliveries that are on their way
		return err
	}
	s.lock.release()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tag = ""
	s.paused = true
	s.wakeReceivers()
	return nil
}
