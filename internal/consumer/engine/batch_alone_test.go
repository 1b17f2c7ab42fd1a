package engine_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/classify/sqlstate"
)

type sqlError string

func (e sqlError) Error() string    { return "SQLSTATE " + string(e) }
func (e sqlError) SQLState() string { return string(e) }

func hasRow7(batch []*holdfast.Message) bool {
	return slices.ContainsFunc(batch, func(m *holdfast.Message) bool { return m.ID == "row7" })
}

func TestBatch_parks_no_message_that_has_not_failed_alone(t *testing.T) {
	t.Parallel()
	bad := errors.New("bad row")
	for name, verdict := range map[string]error{
		"retry": bad, "hold": holdfast.Hold(bad), "retry after": holdfast.RetryAfter(bad, time.Second), "park": holdfast.Park(bad),
		"malformed": holdfast.Malformed(bad), "a trigger": sqlError("P0001"), "a lost connection": sqlError("08006"),
	} {
		for _, listed := range []bool{false, true} {
			for _, ladder := range [][]time.Duration{holdfast.NoRetry, {time.Second, time.Second}} {
				t.Run(fmt.Sprint(name, "/listed=", listed, "/", ladder), func(t *testing.T) {
					eachDispatcher(t, func(t *testing.T, with dispatcherOption) {
						cfg := holdfast.ConsumerConfig{Policy: holdfast.Policy{Ladder: ladder, Laps: 2, Hold: 2 * time.Second, Classify: sqlstate.Classify}}
						cfg.Batch = holdfast.BatchConfig{Wait: 200 * time.Millisecond, Handler: func(ctx context.Context, batch []*holdfast.Message) error {
							if !hasRow7(batch) {
								return nil
							}
							if !listed {
								return verdict
							}
							for _, m := range batch {
								holdfast.Fail(ctx, m, verdict)
							}
							return nil
						}}
						withConsumerAfter(t, with(cfg), publishTwenty, func(tr *fixture) {
							tr.advance(time.Minute)
							if b, p := tr.consumer.Books(), tr.parked(); b.Done != 19 || len(p) != 1 || p[0].Message.ID != "row7" {
								tr.Errorf("%+v", b)
							}
						})
					})
				})
			}
		}
	}
}

func TestBatch_holds_only_the_row_that_a_trigger_refuses(t *testing.T) {
	t.Parallel()
	cfg := holdfast.ConsumerConfig{Policy: holdfast.Policy{Classify: sqlstate.Classify}}
	cfg.Batch.Handler = func(_ context.Context, batch []*holdfast.Message) error {
		if hasRow7(batch) {
			return sqlError("P0001")
		}
		return nil
	}
	withConsumerAfter(t, cfg, publishTwenty, func(tr *fixture) {
		tr.advance(time.Second)
		if b := tr.consumer.Books(); b.Done != 19 || b.Held != 1 {
			tr.Errorf("%+v", b)
		}
	})
}

func TestBatch_does_not_hold_the_rows_behind_one_that_aborts_the_transaction(t *testing.T) {
	t.Parallel()
	cfg := holdfast.ConsumerConfig{Policy: holdfast.Policy{Classify: sqlstate.Classify}}
	cfg.Batch.Handler = func(ctx context.Context, batch []*holdfast.Message) error {
		var aborted error
		for _, m := range batch {
			holdfast.Fail(ctx, m, aborted)
			if m.ID == "row7" {
				holdfast.Fail(ctx, m, sqlError("P0001"))
				aborted = sqlError("25P02")
			}
		}
		return nil
	}
	withConsumerAfter(t, cfg, publishTwenty, func(tr *fixture) {
		tr.advance(time.Second)
		if b := tr.consumer.Books(); b.Done != 19 || b.Held != 1 {
			tr.Errorf("%+v", b)
		}
	})
}

func TestBatch_does_not_wait_while_its_keys_have_a_backlog(t *testing.T) {
	t.Parallel()
	eachDispatcher(t, func(t *testing.T, with dispatcherOption) {
		var log callLog
		cfg := holdfast.ConsumerConfig{OrderBy: firstLetter}
		cfg.Batch = holdfast.BatchConfig{Wait: time.Minute, Handler: func(_ context.Context, batch []*holdfast.Message) error {
			log.add(fmt.Sprint(len(batch)))
			return nil
		}}
		withConsumer(t, with(cfg), func(tr *fixture) {
			tr.publish("a1", "b1", "a2", "b2", "a3", "b3")
			tr.advance(time.Second)
			log.want(tr, "2 2") // the last two keep nobody waiting
			tr.publish("c1")
			tr.advance(time.Minute)
			log.want(tr, "2 2 3")
		})
	})
}

func TestBatch_discards_no_message_for_the_error_of_another(t *testing.T) {
	t.Parallel()
	eachDispatcher(t, func(t *testing.T, with dispatcherOption) {
		cfg := holdfast.ConsumerConfig{Batch: holdfast.BatchConfig{Wait: 200 * time.Millisecond, Handler: func(_ context.Context, batch []*holdfast.Message) error {
			if hasRow7(batch) {
				return holdfast.Discard(errors.New("row 7 is obsolete"))
			}
			return nil
		}}}
		withConsumerAfter(t, with(cfg), publishTwenty, func(tr *fixture) {
			tr.advance(time.Minute)
			if b := tr.consumer.Books(); b.Done != 19 || b.Discarded != 1 {
				tr.Errorf("%+v", b)
			}
		})
	})
}
