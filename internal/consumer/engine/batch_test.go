package engine_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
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
		"its own verdict": {func(ctx context.Context, b batch, i int) error { holdfast.Fail(ctx, b[i], bad); return nil }, 2},
		"another context": {func(_ context.Context, b batch, i int) error {
			holdfast.Fail(context.Background(), b[i], bad)
			return nil
		}, 2},
		"a copy":     {func(ctx context.Context, b batch, i int) error { holdfast.Fail(ctx, new(*b[i]), bad); return nil }, 2},
		"no message": {func(ctx context.Context, _ batch, _ int) error { holdfast.Fail(ctx, nil, bad); return nil }, 11},
		"a foreign message": {func(ctx context.Context, _ batch, _ int) error {
			holdfast.Fail(ctx, &holdfast.Message{ID: "other"}, holdfast.Discard(bad))
			return nil
		}, 11},
		"a mark and an error": {func(ctx context.Context, b batch, i int) error {
			holdfast.Fail(ctx, b[i], holdfast.Discard(bad))
			return bad
		}, 11},
		"a mark and a panic": {func(ctx context.Context, b batch, i int) error {
			holdfast.Fail(ctx, b[i], holdfast.Discard(bad))
			panic(bad)
		}, 11},
		"a mark after the timeout": {func(ctx context.Context, b batch, i int) error {
			<-time.After(10 * time.Minute)
			holdfast.Fail(ctx, b[i], holdfast.Discard(bad))
			return nil
		}, 21},
		"concurrent marks": {func(ctx context.Context, b batch, i int) error {
			var marking sync.WaitGroup
			for range 8 {
				marking.Go(func() { holdfast.Fail(ctx, b[i], bad) })
			}
			marking.Wait()
			return nil
		}, 2},
		"an error":  {func(context.Context, batch, int) error { return bad }, 11},
		"park":      {func(context.Context, batch, int) error { return holdfast.Park(bad) }, 11},
		"a panic":   {func(context.Context, batch, int) error { panic(bad) }, 11},
		"goexit":    {func(context.Context, batch, int) error { runtime.Goexit(); return nil }, 11},
		"a timeout": {func(ctx context.Context, _ batch, _ int) error { <-ctx.Done(); return ctx.Err() }, 21},
		"hanging":   {func(context.Context, batch, int) error { <-time.After(10 * time.Minute); return nil }, 21},
		"a sorted batch": {func(ctx context.Context, b batch, i int) error {
			m := b[i]
			slices.Reverse(b)
			holdfast.Fail(ctx, m, bad)
			return nil
		}, 2},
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

// The handler's transaction commits if it returns nil, as with pgx.BeginFunc.
func TestBatch_acknowledges_only_what_its_transaction_has_committed(t *testing.T) {
	t.Parallel()
	for name, afterMark := range map[string]error{"commit": nil, "rollback": errors.New("the commit has failed")} {
		t.Run(name, func(t *testing.T) {
			var rows atomic.Int32
			var cfg holdfast.ConsumerConfig
			cfg.Batch.Handler = func(ctx context.Context, batch []*holdfast.Message) error {
				var inserted int32
				for _, m := range batch {
					if m.ID == "row7" {
						holdfast.Fail(ctx, m, holdfast.Malformed(errors.New("no amount")))
					} else {
						inserted++
					}
				}
				if hasRow7(batch) && afterMark != nil {
					return afterMark
				}
				rows.Add(inserted)
				return nil
			}
			withConsumerAfter(t, cfg, publishTwenty, func(tr *fixture) {
				tr.advance(time.Hour)
				b, p := tr.consumer.Books(), tr.parked()
				if rows.Load() != 19 || b.Done != 19 || b.Delayed != 0 || len(p) != 1 || p[0].Capture.Reason != holdfast.ReasonMalformed {
					tr.Errorf("%d rows: %+v", rows.Load(), b)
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
		return nil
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
