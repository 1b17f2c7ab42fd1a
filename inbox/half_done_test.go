package inbox_test

import (
	"context"
	"errors"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/inbox"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/triage"
)

var errSecondHalf = errors.New("the second half has failed")

// billing is a service whose handlers own their transactions. It runs in fake time.
type billing struct {
	*testing.T
	broker   *membroker.Broker
	tables   *fakeStore
	payments map[string]int // by the message's id; only committed ones
	failures int            // how many more calls of secondHalf fail
	policy   holdfast.Policy
}

func inBilling(t *testing.T, test func(*billing), options ...membroker.Option) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := membroker.New(options...)
		defer b.Close()
		b.DeclareQueue("orders")
		b.DeclareQueue("receipts")
		test(&billing{T: t, broker: b, tables: newFakeStore(), payments: map[string]int{}, failures: 1})
	})
}

func (s *billing) send(ids ...string) {
	for _, id := range ids {
		if err := s.broker.Publish(s.Context(), broker.Target{Queue: "orders"}, &holdfast.Message{ID: id}); err != nil {
			s.Fatal(err)
		}
	}
}

// consume runs a new consumer, which remembers nothing of earlier ones, for that long.
func (s *billing) consume(d time.Duration, cfg holdfast.ConsumerConfig) {
	ctx, cancel := context.WithTimeout(s.Context(), d)
	defer cancel()
	cfg.Queue = "orders"
	cfg.Observer = holdfast.Observers()
	if err := holdfast.Consume(ctx, s.broker, cfg); err != nil {
		s.Fatal(err)
	}
}

// pay commits the record and the payment, unless beforeCommit fails.
func (s *billing) pay(ctx context.Context, m *holdfast.Message, beforeCommit func() error, options ...inbox.OnceOption) (isNew bool, err error) {
	err = s.tables.in(func(x *tx) error {
		r, err := inbox.Once(ctx, x, "billing", inbox.Of(m), func(context.Context) error { return nil }, options...)
		isNew = r.Outcome == inbox.Applied
		if isNew && beforeCommit != nil {
			err = beforeCommit()
		}
		if isNew && err == nil {
			s.payments[m.ID]++
		}
		return err
	})
	return isNew, err
}

func (s *billing) secondHalf() error {
	if s.failures > 0 {
		s.failures--
		return errSecondHalf
	}
	return nil
}

func (s *billing) failAfterCommit(ctx context.Context, m *holdfast.Message) error {
	if isNew, err := s.pay(ctx, m, nil); !isNew {
		return err
	}
	return s.secondHalf()
}

func (s *billing) failBeforeCommit(ctx context.Context, m *holdfast.Message) error {
	_, err := s.pay(ctx, m, s.secondHalf)
	return err
}

// want checks the payments, and that only these messages are left, parked as half done.
func (s *billing) want(payments map[string]int, halfDone ...string) {
	s.Helper()
	if !maps.Equal(s.payments, payments) {
		s.Errorf("the payments are %v, want %v", s.payments, payments)
	}
	parked := s.broker.Messages("orders.parked")
	waiting := len(s.broker.Messages("orders")) + len(s.broker.Messages("orders.hold"))
	if len(parked) != len(halfDone) || waiting > 0 {
		s.Fatalf("%d messages are parked and %d wait, want only %v parked", len(parked), waiting, halfDone)
	}
	for i, m := range parked {
		if m.Message.ID != halfDone[i] || m.Capture.Reason != holdfast.ReasonHalfDone || m.Capture.Cause != errSecondHalf.Error() {
			s.Errorf("%s is parked with %q, caused by %q", m.Message.ID, m.Capture.Error, m.Capture.Cause)
		}
	}
}

func (s *billing) replay() {
	if _, _, err := triage.Replay(s.Context(), s.broker, triage.Place{Queue: "orders.parked"}, triage.ReplayOptions{Queue: "orders"}); err != nil {
		s.Fatal(err)
	}
}

func keepsOrder(order broker.Order) membroker.Option {
	return func(c *broker.Capabilities) { c.Order = order }
}

func TestOnce_parks_a_retry_that_its_own_record_would_skip(t *testing.T) {
	backoff := holdfast.Policy{Ladder: []time.Duration{time.Minute}}
	for name, c := range map[string]struct {
		cfg      holdfast.ConsumerConfig
		broker   []membroker.Option
		key      string
		restarts bool // another process gets the retry
	}{
		"a copy":                   {cfg: holdfast.ConsumerConfig{Policy: backoff}, restarts: true},
		"the broker's count":       {cfg: holdfast.ConsumerConfig{Policy: backoff}, broker: []membroker.Option{membroker.WithAttempts}, restarts: true},
		"a group of such a broker": {cfg: holdfast.ConsumerConfig{Policy: backoff}, broker: []membroker.Option{membroker.WithAttempts, keepsOrder(broker.OrderKey)}, key: "k"},
		"a second try":             {cfg: holdfast.ConsumerConfig{Policy: holdfast.Policy{Tries: 2}}},
		"a strict order":           {cfg: holdfast.ConsumerConfig{Policy: backoff, StrictOrder: true}, broker: []membroker.Option{keepsOrder(broker.OrderQueue)}},
	} {
		run := func(s *billing, handler holdfast.Handler) {
			if err := s.broker.Publish(s.Context(), broker.Target{Queue: "orders"}, &holdfast.Message{ID: "a", OrderingKey: c.key}); err != nil {
				s.Fatal(err)
			}
			c.cfg.Handler = handler
			if c.restarts {
				s.consume(time.Second, c.cfg)
			}
			s.consume(5*time.Minute, c.cfg)
		}
		t.Run(name+"/committed", func(t *testing.T) {
			inBilling(t, func(s *billing) {
				run(s, s.failAfterCommit)
				s.want(map[string]int{"a": 1}, "a")
				s.replay()
				s.consume(5*time.Minute, c.cfg)
				s.want(map[string]int{"a": 1}, "a")
			}, c.broker...)
		})
		t.Run(name+"/rolled back", func(t *testing.T) {
			inBilling(t, func(s *billing) {
				run(s, s.failBeforeCommit)
				s.want(map[string]int{"a": 1})
			}, c.broker...)
		})
	}
}

func TestOnce_parks_a_message_that_a_stop_has_cut_off_after_its_commit(t *testing.T) {
	inBilling(t, func(s *billing) {
		s.send("a")
		s.consume(time.Second, holdfast.ConsumerConfig{Handler: func(ctx context.Context, m *holdfast.Message) error {
			_, _ = s.pay(ctx, m, nil)
			<-ctx.Done()
			return errSecondHalf
		}})
		s.consume(time.Minute, holdfast.ConsumerConfig{Handler: s.failAfterCommit})
		s.want(map[string]int{"a": 1}, "a")
	})
}

func TestOnce_parks_a_replay_that_would_be_skipped(t *testing.T) {
	inBilling(t, func(s *billing) {
		s.send("a")
		cfg := holdfast.ConsumerConfig{Handler: s.failAfterCommit, Policy: holdfast.Policy{Ladder: holdfast.NoRetry}}
		s.consume(time.Minute, cfg)
		s.replay()
		s.consume(time.Minute, cfg)
		s.want(map[string]int{"a": 1}, "a")
	})
}

func TestOnce_in_a_batch_parks_only_the_message_that_is_marked_as_failed(t *testing.T) {
	for name, isMarked := range map[string]bool{"marked": true, "an error of the batch": false} {
		t.Run(name, func(t *testing.T) {
			inBilling(t, func(s *billing) {
				s.send("a", "b", "c")
				s.consume(5*time.Minute, holdfast.ConsumerConfig{Batch: holdfast.BatchConfig{Size: 3, Handler: func(ctx context.Context, batch []*holdfast.Message) error {
					for _, m := range batch {
						switch {
						case m.ID != "b":
							_, _ = s.pay(ctx, m, nil)
						case isMarked:
							holdfast.Fail(ctx, m, s.failAfterCommit(ctx, m))
						default:
							if err := s.failBeforeCommit(ctx, m); err != nil {
								return err
							}
						}
					}
					return nil
				}}})
				if isMarked {
					s.want(map[string]int{"a": 1, "b": 1, "c": 1}, "b")
				} else {
					s.want(map[string]int{"a": 1, "b": 1, "c": 1})
				}
			})
		})
	}
}

func TestOnce_parks_nothing_that_is_complete(t *testing.T) {
	for name, handler := range map[string]func(*billing) holdfast.Handler{
		"a true duplicate has done the work": func(s *billing) holdfast.Handler {
			s.send("a")
			return s.failBeforeCommit
		},
		"DoneAtCommit": func(s *billing) holdfast.Handler {
			return func(ctx context.Context, m *holdfast.Message) error {
				_, err := s.pay(ctx, m, nil, inbox.DoneAtCommit)
				return errors.Join(err, s.secondHalf())
			}
		},
		"the retry publishes what the failed call could not": func(s *billing) holdfast.Handler {
			return func(ctx context.Context, m *holdfast.Message) error {
				if _, err := s.pay(ctx, m, nil); err != nil {
					return err
				}
				return s.publish(ctx, map[bool]string{true: "missing", false: "receipts"}[m.Attempt == 1])
			}
		},
		"a call that was left behind has ended well": func(s *billing) holdfast.Handler {
			s.policy = holdfast.Policy{Timeout: time.Second, Ladder: []time.Duration{2 * time.Minute}}
			return func(ctx context.Context, m *holdfast.Message) error {
				isNew, err := s.pay(ctx, m, nil)
				if isNew {
					time.Sleep(time.Minute)
				}
				return err
			}
		},
		"a resent message with its id in the body has done the work": func(s *billing) holdfast.Handler {
			s.send("resent")
			return func(ctx context.Context, _ *holdfast.Message) error {
				isUnseen := s.secondHalf() != nil
				_, err := s.pay(ctx, &holdfast.Message{ID: "a"}, nil)
				if isUnseen { // as if the commit had failed
					clear(s.tables.handled)
					clear(s.payments)
					return errSecondHalf
				}
				return err
			}
		},
		"a step of After": func(s *billing) holdfast.Handler {
			return func(ctx context.Context, m *holdfast.Message) error {
				_, err := inbox.After(ctx, s.tables, "steps", inbox.Of(m), func(ctx context.Context) error { return s.failAfterCommit(ctx, m) })
				return err
			}
		},
		"a Batch whose commit was not answered": func(s *billing) holdfast.Handler {
			return inbox.Batch[int]{
				Consumer: "steps",
				Transaction: func(_ context.Context, fn func(int, store.InboxTx) error) error {
					return errors.Join(s.tables.in(func(x *tx) error { return fn(0, x) }), s.secondHalf())
				},
				Each: func(_ context.Context, _ int, m *holdfast.Message) error {
					s.payments[m.ID]++
					return nil
				},
			}.HandleOne
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBilling(t, func(s *billing) {
				s.send("a")
				h := handler(s)
				s.consume(5*time.Minute, holdfast.ConsumerConfig{Handler: h, Policy: s.policy})
				s.want(map[string]int{"a": 1})
			})
		})
	}
}

func (s *billing) publish(ctx context.Context, queue string) error {
	producer, err := holdfast.NewProducer(s.broker, holdfast.ProducerConfig{Queue: queue})
	if err != nil {
		return err
	}
	defer producer.Close()
	return producer.Publish(ctx, "", &holdfast.Message{})
}

func TestOnce_parks_a_retry_that_publishes_something_else(t *testing.T) {
	inBilling(t, func(s *billing) {
		s.send("a")
		var reasons []holdfast.Reason
		s.consume(5*time.Minute, holdfast.ConsumerConfig{
			Handler: func(ctx context.Context, m *holdfast.Message) error {
				if err := s.publish(ctx, "receipts"); err != nil { // an audit event
					return err
				}
				return s.failAfterCommit(ctx, m)
			},
			OnParked: func(_ context.Context, _ *holdfast.Message, reason holdfast.Reason, _ error) error {
				reasons = append(reasons, reason)
				return nil
			},
		})
		s.want(map[string]int{"a": 1}, "a")
		if len(reasons) != 1 || reasons[0] != holdfast.ReasonHalfDone {
			s.Errorf("OnParked got %v", reasons)
		}
	})
}

func TestOnce_fails_a_handler_that_ignores_its_error(t *testing.T) {
	for name, cfg := range map[string]func(holdfast.Handler) holdfast.ConsumerConfig{
		"alone": func(h holdfast.Handler) holdfast.ConsumerConfig { return holdfast.ConsumerConfig{Handler: h} },
		"in a batch": func(h holdfast.Handler) holdfast.ConsumerConfig {
			return holdfast.ConsumerConfig{Batch: holdfast.BatchConfig{Size: 3, Handler: func(ctx context.Context, batch []*holdfast.Message) (err error) {
				for _, m := range batch {
					err = errors.Join(err, h(ctx, m))
				}
				return err
			}}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBilling(t, func(s *billing) {
				s.send("a", "b", "aside")
				s.consume(5*time.Minute, cfg(func(ctx context.Context, m *holdfast.Message) error {
					return s.tables.in(func(x *tx) error {
						_, err := inbox.Once(ctx, x, "billing", inbox.Of(m), func(context.Context) error {
							if m.ID == "aside" || (m.ID == "b" && m.Attempt == 1) {
								return errSecondHalf
							}
							s.payments[m.ID]++
							return nil
						})
						if err != nil && m.ID == "aside" {
							return inbox.SetAside(ctx, x, "billing", m, "later", "")
						}
						return nil
					})
				}))
				s.want(map[string]int{"a": 1, "b": 1})
			})
		})
	}
}
