package rabbitmq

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
	if prefetch > maxPrefetchBesideClock {
		s.awaitClockSync(ctx)
	}
	return s.withChannelLock(ctx, func() error { return s.consume(ctx, prefetch) })
}

func (s *session) consume(ctx context.Context, prefetch int) error {
	if err := s.checkCanConsume(); err != nil {
		return err
	}
	if s.lock.needed() {
		return (&standby{session: s, prefetch: prefetch}).begin(ctx)
	}
	return s.subscribe(ctx, prefetch)
}

func (s *session) subscribe(ctx context.Context, prefetch int) error {
	s.acks.setPrefetch(prefetch)
	tag := s.nextTag(prefetch)
	var feed <-chan amqp.Delivery
	asked := time.Now()
	err := callEach(ctx, s.conn,
		// Per consumer: the next one on this channel may have another.
		func() error { return s.ch.Qos(prefetch, 0, false) },
		func() (err error) {
			feed, err = s.ch.Consume(s.sub.Queue, tag, false, false, false, false, amqp.Table{
				topology.ArgRelease: broker.CutText(strings.ToValidUTF8(s.sub.Release, ""), maxName), topology.ArgHold: s.sub.Hold.Milliseconds(),
			})
			return err
		})
	if err != nil {
		if breaksConnection(err) && s.queueType != queueClassic {
			s.broker.pool.isolate(s.sub.Queue)
		}
		return s.endWith(classifyRefusal(fmt.Sprintf("queue %q", s.sub.Queue), []grant{{Right: "read", Kind: "queue", Name: s.sub.Queue}}, err))
	}
	s.roundTrip.Store(int64(time.Since(asked) / 2))
	s.mu.Lock()
	s.feeds = append(s.feeds, feed)
	s.confirmedTag = tag
	s.paused = false
	s.wakeReceivers()
	s.mu.Unlock()
	if s.hold != nil && s.returnRoute.mayPublish() {
		s.hold.start()
	}
	return nil
}

const (
	maxPrefetch = 65535

	// maxPrefetchBesideClock keeps the broker's time from arriving too late, behind many messages.
	maxPrefetchBesideClock = 64
)

// checkCanConsume says whether a consumer may be started.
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
// consumer at once. Even its first message can end the connection before the broker answers.
func (s *session) nextTag(prefetch int) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.consumerSeq++
	s.doubtfulUpTo.CompareAndSwap(allTags, s.latestTag.Load())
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

func (s *session) cancelConsumer(ctx context.Context) error {
	if s.standby != nil {
		s.standby = nil
		s.setPaused(true)
	}
	s.mu.Lock()
	tag := s.tag
	s.confirmedTag = ""
	s.mu.Unlock()
	if tag == "" {
		return nil
	}
	if err := s.cancelAfterInflight(ctx, tag); err != nil {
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
