package engine_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker/membroker"
)

func publishTwenty(tr *fixture) {
	for i := range 20 {
		tr.publish(fmt.Sprint("row", i))
	}
}

func TestBatch_parks_only_the_bad_message(t *testing.T) {
	t.Parallel()
	bad := errors.New("bad row")
	type batch = []*holdfast.Message
	for name, c := range map[string]struct {
		fail     func(ctx context.Context, b batch, i int) error
		maxCalls int32
	}{
		"its own verdict": {func(_ context.Context, _ batch, i int) error { return holdfast.BatchErrors{i: bad} }, 2},
		"an error":        {func(context.Context, batch, int) error { return bad }, 11},
		"park":            {func(context.Context, batch, int) error { return holdfast.Park(bad) }, 11},
		"a panic":         {func(context.Context, batch, int) error { panic(bad) }, 11},
		"goexit":          {func(context.Context, batch, int) error { runtime.Goexit(); return nil }, 11},
		"a wrong index":   {func(context.Context, batch, int) error { return holdfast.BatchErrors{20: bad} }, 11},
		"wrapped":         {func(context.Context, batch, int) error { return errors.Join(bad, holdfast.BatchErrors{}) }, 11},
		"a timeout":       {func(ctx context.Context, _ batch, _ int) error { <-ctx.Done(); return ctx.Err() }, 21},
		"hanging":         {func(context.Context, batch, int) error { <-time.After(10 * time.Minute); return nil }, 21},
		"a sorted batch": {func(_ context.Context, b batch, i int) error {
			slices.Reverse(b)
			return holdfast.BatchErrors{len(b) - 1 - i: bad}
		}, 11},
		"a false outage": {func(context.Context, batch, int) error {
			return holdfast.Await(bad, func(context.Context) error { return nil })
		}, 13},
	} {
		t.Run(name, func(t *testing.T) {
			var calls atomic.Int32
			cfg := holdfast.ConsumerConfig{Policy: holdfast.Policy{Ladder: holdfast.NoRetry}}
			cfg.Batch = holdfast.BatchConfig{Size: 20, Handler: func(ctx context.Context, b batch) error {
				calls.Add(1)
				if i := slices.IndexFunc(b, func(m *holdfast.Message) bool { return m.ID == "row7" }); i >= 0 {
					return c.fail(ctx, b, i)
				}
				return nil
			}}
			withConsumerAfter(t, cfg, publishTwenty, func(tr *fixture) {
				tr.advance(time.Hour)
				if b, p := tr.consumer.Books(), tr.parked(); b.Done != 19 || b.Received != 20 || len(p) != 1 || p[0].Message.ID != "row7" || calls.Load() > c.maxCalls {
					tr.Errorf("%+v after %d calls", b, calls.Load())
				}
			})
		})
	}
}

func TestBatch_is_not_split_for_a_dependency(t *testing.T) {
	t.Parallel()
	down := errors.New("down")
	for _, err := range []error{down, holdfast.RetryAfter(down, time.Hour), holdfast.Await(down, func(context.Context) error { return down })} {
		var log callLog
		cfg := holdfast.ConsumerConfig{Policy: holdfast.Policy{Classify: holdfast.Hold}}
		cfg.Batch.Handler = func(_ context.Context, b []*holdfast.Message) error { log.add(fmt.Sprint(len(b))); return err }
		withConsumerAfter(t, cfg, publishTwenty, func(tr *fixture) {
			tr.advance(time.Minute)
			log.want(tr, "20")
		})
	}
}

func TestBatch_has_one_message_of_each_key(t *testing.T) {
	t.Parallel()
	var log callLog
	cfg := holdfast.ConsumerConfig{OrderBy: firstLetter}
	cfg.Batch.Handler = func(_ context.Context, b []*holdfast.Message) error {
		var ids []string
		for _, m := range b {
			ids = append(ids, m.ID)
		}
		slices.Sort(ids)
		log.add(strings.Join(ids, "+"))
		return holdfast.BatchErrors(nil)
	}
	withConsumer(t, cfg, func(tr *fixture) {
		tr.publish("a1", "a2", "b1", "a3", "b2")
		tr.advance(time.Minute)
		log.want(tr, "a1+b1 a2+b2 a3")
	})
}

func TestBatch_goes_back_after_the_grace_period(t *testing.T) {
	t.Parallel()
	eachDispatcher(t, func(t *testing.T, with dispatcherOption) {
		cfg := holdfast.ConsumerConfig{Policy: holdfast.Policy{Ladder: holdfast.NoRetry}}
		cfg.Batch.Handler = func(ctx context.Context, _ []*holdfast.Message) error { <-ctx.Done(); return ctx.Err() }
		withConsumerAfter(t, with(cfg), publishTwenty, func(tr *fixture) {
			tr.cancel()
			tr.advance(time.Minute)
			if n := len(tr.broker.Messages(queue)); n != 20 {
				tr.Errorf("%d of 20 are back: %+v", n, tr.consumer.Books())
			}
		})
	})
}

func TestBatch_settings_are_checked(t *testing.T) {
	t.Parallel()
	handler := func(context.Context, []*holdfast.Message) error { return nil }
	for want, batch := range map[string]holdfast.BatchConfig{
		"need a Batch.Handler":                {Size: 5},
		"Batch.Size must be 1 to 1000":        {Handler: handler, Size: 1001},
		"Batch.Wait must be":                  {Handler: handler, Wait: time.Hour},
		"Concurrency times Batch.Size (1000)": {Handler: handler, Size: 500},
	} {
		_, err := holdfast.NewConsumer(membroker.New(), holdfast.ConsumerConfig{Queue: queue, Batch: batch, Concurrency: 2, Prefetch: 999})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestBatch_that_is_refused_runs_again(t *testing.T) {
	t.Parallel()
	f := &fleet{}
	f.config.Batch.Handler = func(_ context.Context, batch []*holdfast.Message) error {
		if time.Since(f.began) < time.Second {
			return errThrottled
		}
		f.serviceMu.Lock()
		defer f.serviceMu.Unlock()
		f.record.done += len(batch)
		return nil
	}
	f.run(t, func() {
		f.send(20, noTenant)
		f.wantDone(20, time.Minute)
	})
}
