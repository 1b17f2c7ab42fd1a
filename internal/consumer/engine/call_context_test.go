package engine_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
)

type anyKey struct{}

// asBatch turns the configuration's handler into a batch handler.
func asBatch(cfg holdfast.ConsumerConfig) holdfast.ConsumerConfig {
	handler := cfg.Handler
	cfg.Handler = nil
	cfg.Batch.Handler = func(ctx context.Context, batch []*holdfast.Message) error { return handler(ctx, batch[0]) }
	return cfg
}

func eachKindOfHandler(t *testing.T, test func(*testing.T, dispatcherOption)) {
	eachDispatcher(t, test)
	t.Run("batch", func(t *testing.T) { test(t, asBatch) })
}

func TestTheTimeoutIsTheDeadlineOfEachCall(t *testing.T) {
	t.Parallel()
	eachKindOfHandler(t, func(t *testing.T, with dispatcherOption) {
		const timeout = 7300 * time.Millisecond
		cfg := holdfast.ConsumerConfig{Policy: holdfast.Policy{Ladder: []time.Duration{time.Second}, Tries: 2, Timeout: timeout}}
		var log callLog
		cfg.Handler = func(ctx context.Context, m *holdfast.Message) error {
			deadline, _ := ctx.Deadline()
			if time.Until(deadline) != timeout || ctx.Err() != nil {
				t.Errorf("%s begins with the deadline %v: %v", m.ID, deadline, ctx.Err())
			}
			if m.ID == "quick" {
				return nil
			}
			derived, cancel := context.WithTimeout(context.WithValue(ctx, anyKey{}, true), time.Hour)
			defer cancel()
			<-derived.Done()
			for _, err := range []error{ctx.Err(), derived.Err(), context.Cause(derived)} {
				if !errors.Is(err, context.DeadlineExceeded) || !time.Now().Equal(deadline) {
					t.Errorf("%v after the deadline: %v", time.Since(deadline), err)
				}
			}
			log.add(fmt.Sprint(m.Attempt, "/", m.Try))
			return ctx.Err()
		}
		withConsumer(t, with(cfg), func(tr *fixture) {
			for _, id := range []string{"quick", "slow", "quick"} {
				tr.publish(id)
				tr.advance(3 * time.Second)
				if id == "slow" {
					tr.advance(time.Minute)
				}
			}
			log.want(tr, "1/1 1/2 2/1 2/2")
			if p := tr.parked(); len(p) != 1 || p[0].Capture.Error != context.DeadlineExceeded.Error() || tr.consumer.Books().Done != 2 {
				tr.Errorf("parked %+v", p)
			}
		})
	})
}

func TestTheEndOfTheGracePeriodIsNoDeadline(t *testing.T) {
	t.Parallel()
	eachKindOfHandler(t, func(t *testing.T, with dispatcherOption) {
		var log callLog
		cfg := holdfast.ConsumerConfig{Handler: func(ctx context.Context, _ *holdfast.Message) error {
			<-ctx.Done()
			log.add(ctx.Err().Error())
			return ctx.Err()
		}}
		withConsumer(t, with(cfg), func(tr *fixture) {
			tr.publish("slow")
			tr.advance(time.Second)
			tr.cancel()
			tr.advance(time.Minute)
			log.want(tr, context.Canceled.Error())
		})
	})
}

func TestAMarkInAHandlerOfSingleMessagesIsItsError(t *testing.T) {
	t.Parallel()
	eachDispatcher(t, func(t *testing.T, with dispatcherOption) {
		cfg := holdfast.ConsumerConfig{Handler: func(ctx context.Context, m *holdfast.Message) error {
			if m.ID == "bad" {
				holdfast.Fail(ctx, m, holdfast.Park(errors.New("no amount")))
			}
			return nil
		}}
		withConsumer(t, with(cfg), func(tr *fixture) {
			tr.publish("bad", "good")
			tr.advance(time.Second)
			if p := tr.parked(); len(p) != 1 || p[0].Message.ID != "bad" || tr.consumer.Books().Done != 1 {
				tr.Errorf("%+v", tr.consumer.Books())
			}
		})
	})
}
