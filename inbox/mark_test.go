package inbox_test

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/inbox"
)

// runAsHandlers runs each function in a transaction, as the handler of one message of one consumer.
func runAsHandlers(t *testing.T, handlers ...func(context.Context, *tx) error) {
	t.Helper()
	db, b, results := newFakeStore(), membroker.New(), make(chan error, len(handlers))
	b.DeclareQueue("orders")
	c, err := holdfast.NewConsumer(b, holdfast.ConsumerConfig{Queue: "orders", Concurrency: 1, Handler: func(ctx context.Context, m *holdfast.Message) error {
		results <- db.in(func(x *tx) error { return handlers[m.Body[0]](ctx, x) })
		return nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() { ended <- c.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	for i := range handlers {
		if err := b.Publish(t.Context(), broker.Target{Queue: "orders"}, &broker.Message{Body: []byte{byte(i)}}); err != nil {
			t.Fatal(err)
		}
		if err := <-results; err != nil {
			t.Errorf("message %d: %v", i, err)
		}
	}
}

func TestSetAside_moves_back_the_mark_of_its_own_message_only(t *testing.T) {
	for name, ask := range map[string]func(context.Context, *tx) (inbox.Order, error){
		"Sequence": func(ctx context.Context, x *tx) (inbox.Order, error) { return inbox.Sequence(ctx, x, "c", "a", 1) },
		"Latest": func(ctx context.Context, x *tx) (inbox.Order, error) {
			return inbox.Latest(ctx, x, "c", "a", time.Unix(1, 0))
		},
		"Advance": func(ctx context.Context, x *tx) (inbox.Order, error) {
			if order, err := inbox.Sequence(ctx, x, "c", "a", 5); order != inbox.Gap {
				return order, err
			}
			return inbox.InOrder, inbox.Advance(ctx, x, "c", "a", 5)
		},
	} {
		t.Run(name, func(t *testing.T) {
			apply := func(context.Context, *tx) error { return nil }
			aside := func(ctx context.Context, x *tx) error {
				return inbox.SetAside(ctx, x, "c", &holdfast.Message{}, "early", "")
			}
			is := func(want inbox.Order, then func(context.Context, *tx) error) func(context.Context, *tx) error {
				return func(ctx context.Context, x *tx) error {
					if got, err := ask(ctx, x); err != nil || got != want {
						t.Errorf("%s, want %s: %v", got, want, err)
					}
					return then(ctx, x)
				}
			}
			runAsHandlers(t, is(inbox.InOrder, aside), is(inbox.InOrder, apply), aside, is(inbox.Stale, aside), is(inbox.Stale, apply))
		})
	}
}

func TestSetAside_moves_back_all_marks_of_an_event_and_none_of_one_that_was_applied(t *testing.T) {
	ask := func(ctx context.Context, x *tx, aggregate string, n int64, want inbox.Order) {
		if got, err := inbox.Sequence(ctx, x, "c", aggregate, n); err != nil || got != want {
			t.Errorf("%s: %s, want %s: %v", aggregate, got, want, err)
		}
	}
	runAsHandlers(t, func(ctx context.Context, x *tx) error {
		ask(ctx, x, "applied", 1, inbox.InOrder)
		if _, err := inbox.Once(ctx, x, "c", inbox.ID{Message: "first"}, func(context.Context) error { return nil }); err != nil {
			return err
		}
		ask(ctx, x, "payer", 1, inbox.InOrder)
		ask(ctx, x, "payer", 2, inbox.InOrder)
		ask(ctx, x, "payee", 2, inbox.Gap)
		return inbox.SetAside(ctx, x, "c", &holdfast.Message{}, "gap", "")
	}, func(ctx context.Context, x *tx) error {
		ask(ctx, x, "applied", 1, inbox.Stale)
		ask(ctx, x, "payer", 1, inbox.InOrder)
		return nil
	})
}
