package engine_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker/membroker"
)

// slowKeyService takes that long for each message of key a, and no time for others. It checks the order of key a.
type slowKeyService struct {
	t     *testing.T
	takes time.Duration

	mu           sync.Mutex
	slow, others int // how many have begun
}

func (s *slowKeyService) handle(ctx context.Context, m *holdfast.Message) error {
	s.mu.Lock()
	if firstLetter(m) != "a" {
		s.others++
		s.mu.Unlock()
		return nil
	}
	if m.ID == fmt.Sprint("a", s.slow) {
		s.slow++
	} else if !m.Redelivered {
		s.t.Errorf("%s runs after %d of its key", m.ID, s.slow)
	}
	s.mu.Unlock()
	select {
	case <-time.After(s.takes):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *slowKeyService) othersDone() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.others
}

func (tr *fixture) publishSlowKey(from, to int) {
	for i := from; i < to; i++ {
		tr.publish(fmt.Sprint("a", i))
	}
}

func TestASlowKeyDoesNotKeepTheFirstPrefetch(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		prefetch, backlog int
		takes             time.Duration
		crashed           bool
		others            int // of three, after three calls of the slow key
		maxInFlight       int64
	}{
		"with a large prefetch":            {prefetch: 1000, backlog: 450, takes: 4 * time.Second, others: 3, maxInFlight: 450},
		"with the default prefetch":        {backlog: 60, takes: 2 * time.Second, others: 3, maxInFlight: 60},
		"unless that is the whole of it":   {prefetch: 24, backlog: 60, takes: 2 * time.Second, maxInFlight: 24},
		"unless more would wait too long":  {backlog: 60, takes: time.Minute, maxInFlight: 24},
		"unless its messages have a crash": {prefetch: 1000, backlog: 450, takes: 4 * time.Second, crashed: true, maxInFlight: 24},
	} {
		t.Run(name, func(t *testing.T) {
			service := &slowKeyService{t: t, takes: c.takes}
			cfg := holdfast.ConsumerConfig{OrderBy: firstLetter, Concurrency: 24, Prefetch: c.prefetch, Grace: time.Hour, Handler: service.handle}
			withConsumerAfter(t, cfg, func(tr *fixture) {
				tr.publishSlowKey(0, c.backlog)
				if c.crashed {
					tr.crashAll(1)
				}
				tr.publish("b", "c", "d")
			}, func(tr *fixture) {
				tr.advance(3 * c.takes)
				if others, inFlight := service.othersDone(), tr.consumer.Books().InFlight; others != c.others || inFlight > c.maxInFlight {
					t.Errorf("%d others are done, and %d in flight; want %d, and at most %d", others, inFlight, c.others, c.maxInFlight)
				}
			})
		})
	}
}

func TestASlowKeyStopsFetchingAtTheMessagesOfADeadProcess(t *testing.T) {
	t.Parallel()
	service := &slowKeyService{t: t, takes: 4 * time.Second}
	cfg := holdfast.ConsumerConfig{OrderBy: firstLetter, Concurrency: 24, Prefetch: 1000, Handler: service.handle}
	withConsumerAfter(t, cfg, func(tr *fixture) {
		tr.publishSlowKey(30, 450)
		tr.crashAll(1)
		tr.publishSlowKey(0, 30)
		tr.moveToTail(450 - 30)
	}, func(tr *fixture) {
		tr.advance(10 * time.Second)
		if inFlight := tr.consumer.Books().InFlight; inFlight <= 24 || inFlight > 2*24 {
			t.Errorf("%d are in flight, want one step beyond the first 24", inFlight)
		}
	})
}

// The handler was not too slow, so its timeout must stay as it is.
func TestASlowKeyWhoseMessagesTheBrokerTakesBackLosesNone(t *testing.T) {
	t.Parallel()
	const backlog = 60
	service := &slowKeyService{t: t, takes: 4 * time.Second}
	cfg := holdfast.ConsumerConfig{OrderBy: firstLetter, Concurrency: 24, Prefetch: 1000, Handler: service.handle}
	withConsumerAfter(t, cfg, func(tr *fixture) {
		tr.redeclare(membroker.WithConsumerTimeout(2*time.Minute + 3500*time.Millisecond))
		tr.publishSlowKey(0, backlog)
	}, func(tr *fixture) {
		tr.advance(time.Hour)
		if books := tr.consumer.Books(); books.Done != backlog || tr.count(holdfast.EventDetached) != 1 || tr.count(holdfast.EventDelayed) > 0 {
			t.Errorf("%+v, after %d sessions have ended", books, tr.count(holdfast.EventDetached))
		}
	})
}
