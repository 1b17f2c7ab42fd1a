package engine_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/classify/sqlstate"
)

func TestAShortOutageCostsSecondsWithClassify(t *testing.T) {
	t.Parallel()
	eachDispatcher(t, func(t *testing.T, with dispatcherOption) {
		var log callLog
		var up atomic.Bool
		cfg := orderedConfig(&log, false, func(*holdfast.Message) error {
			if up.Load() {
				return nil
			}
			return sqlError("57P01")
		})
		cfg.Policy.Classify = sqlstate.Classify
		withConsumer(t, with(cfg), func(tr *fixture) {
			for range 2 {
				up.Store(false)
				tr.publish("a1", "a2")
				tr.advance(2 * time.Second)
				if c := tr.consumer.Check(); c.Reason != "holding" {
					tr.Errorf("during the outage: %+v", c)
				}
				up.Store(true)
				tr.advance(3 * time.Second)
				log.want(tr, "a1 a2")
				log.lines = nil
				if c := tr.consumer.Check(); c.Reason != "" {
					tr.Errorf("after the outage: %+v", c)
				}
				tr.advance(time.Minute)
			}
		})
	})
}

func TestMessagesThatLookLikeAnOutageDelayTheOthersOnce(t *testing.T) {
	t.Parallel()
	cfg := holdfast.ConsumerConfig{Policy: holdfast.Policy{Classify: sqlstate.Classify}, Handler: func(_ context.Context, m *holdfast.Message) error {
		if m.ID == "bad" {
			return sqlError("08006")
		}
		return nil
	}}
	withConsumer(t, cfg, func(tr *fixture) {
		for range 20 {
			tr.publish("bad", "good")
		}
		tr.advance(35 * time.Second)
		if b := tr.consumer.Books(); b.Done != 20 || b.Delayed != 20 {
			tr.Errorf("%+v", b)
		}
	})
}

func TestStrictOrder_ends_its_holds_when_one_message_succeeds(t *testing.T) {
	t.Parallel()
	var up atomic.Bool
	var calls atomic.Int32
	cfg := strictDispatcher(holdfast.ConsumerConfig{Prefetch: 20, Handler: func(_ context.Context, m *holdfast.Message) error {
		calls.Add(1)
		if up.Load() && m.ID != "row0" {
			return nil
		}
		return holdfast.Hold(errDatabaseDown)
	}})
	withConsumerAfter(t, cfg, publishTwenty, func(tr *fixture) {
		tr.advance(5 * time.Minute)
		if c := tr.consumer.Check(); c.Reason != "stalled" || c.Reason.Ready() || tr.consumer.Health().Ready() || calls.Load() > 60 {
			tr.Errorf("after %d calls: %+v", calls.Load(), c)
		}
		up.Store(true)
		tr.advance(21 * time.Second)
		if b, c := tr.consumer.Books(), tr.consumer.Check(); b.Done != 19 || b.Held != 20 || c.Reason != "holding" || !c.Reason.Ready() {
			tr.Errorf("%+v, %+v", b, c)
		}
	})
}
