//go:build servers

package inbox

import (
	"context"
	"errors"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq"
	"github.com/holdfast-mq/holdfast/inbox"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/store"
)

// declareFanouts binds the queue to payments, refunds and back. What is sent to the queue delay comes through back.
func declareFanouts(t *testing.T, url string) *amqp.Channel {
	channel := declare(t, url)
	_, err := channel.QueueDeclare("delay", true, false, false, false, amqp.Table{"x-message-ttl": 1, "x-dead-letter-exchange": "back", "x-dead-letter-routing-key": ""})
	for _, name := range []string{"payments", "refunds", "back"} {
		err = errors.Join(err, channel.ExchangeDeclare(name, "fanout", true, false, false, false, nil), channel.QueueBind(queue, "", name, false, nil))
	}
	if err != nil {
		t.Fatal(err)
	}
	return channel
}

func TestOnce_holds_one_id_from_two_fanout_exchanges(t *testing.T) {
	onDatabases(t, []string{onSQLite}, func(t *testing.T, _ dbAddress, s *service) {
		url := testenv.Need(t, "rabbitmq4").VHost(t)
		channel := declareFanouts(t, url)
		b, err := rabbitmq.Open(t.Context(), rabbitmq.Config{URL: url})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = b.Close() })
		book := inbox.Handle("books", s.inTx, func(ctx context.Context, tx transaction, kind string, _ *holdfast.Message) error {
			return tx.apply(ctx, kind)
		})
		c := startConsumer(t, b, holdfast.Policy{Ladder: []time.Duration{time.Second}, Hold: time.Second, Laps: 100}, func(ctx context.Context, m *holdfast.Message) error {
			if m.Attempt == 1 { // so the inbox sees only what has come through Holdfast's own delay queue
				return errors.New("not yet")
			}
			return book(ctx, m)
		})
		send := func(exchange, key, kind string) {
			if err := channel.Publish(exchange, key, false, false, amqp.Publishing{MessageId: "1", Body: []byte(`"` + kind + `"`)}); err != nil {
				t.Fatal(err)
			}
		}
		send("payments", "", "payment")
		testenv.Eventually(t, waitTimeout, "the payment is done", func() bool { return c.Books().Done == 1 })
		send("payments", "", "payment")
		send("", queue, "payment")
		send("", "delay", "payment")
		publish(t, b, &holdfast.Message{ID: "1", Body: []byte(`"payment"`)})
		testenv.Eventually(t, waitTimeout, "its duplicates are skipped", func() bool { return c.Books().Done == 5 })
		send("refunds", "", "refund")
		testenv.Eventually(t, waitTimeout, "the refund is held twice, or skipped", func() bool { return c.Books().Held >= 2 || c.Books().Done > 5 })
		s.wantEffects(t, "payment")
		work := store.Work{Consumer: "books", One: store.InboxPlace{Queue: queue, Type: "payments"}, Other: store.InboxPlace{Queue: queue, Type: "refunds"}}
		if err := s.DeclareWork(t.Context(), work); err != nil {
			t.Fatal(err)
		}
		testenv.Eventually(t, waitTimeout, "the refund has ended", func() bool { return c.Books().Done == 6 })
		s.wantEffects(t, "payment", "refund")
	})
}

func TestOnce_compares_topics_only_among_several(t *testing.T) {
	const runs, skipped, kept = "runs", "is skipped", "is kept"
	record := func(id, queue, topic, key string) *holdfast.Message {
		return &holdfast.Message{
			ID: id, Body: []byte("1"), Origin: holdfast.Origin{Queue: queue, Exchange: topic, Key: key},
			Headers: map[string]any{broker.HeaderPrefix + "record-position": topic + "/0/1@1"},
		}
	}
	eachDatabase(t, func(t *testing.T, _ dbAddress, s *service) {
		var effects int
		for name, handle := range s.entryPoints(&effects) {
			step := func(what string, m *holdfast.Message, want string) {
				t.Helper()
				effects = 0
				err := handle(t.Context(), m)
				if effects == 1 != (want == runs) || errors.Is(err, store.ErrOtherPlace) != (want == kept) || (err != nil) != (want == kept) {
					t.Errorf("%s: %s has %d effects and the error %v, want that it %s", name, what, effects, err, want)
				}
			}
			const both = "*/books"
			for id, key := range map[string]string{"1": "order-1", "2": ""} {
				step("a payment", record(id, both, "payments", key), runs)
				step("its duplicate", record(id, both, "payments", key), skipped)
				step("its refund", record(id, both, "refunds", key), kept)
			}
			step("another key in the same topic", record("1", both, "payments", "order-9"), kept)
			step("a record as the last release wrote it", messageFrom("3", both, "", "order-3"), runs)
			step("its duplicate", record("3", both, "payments", "order-3"), skipped)
			step("a duplicate at a replica of the last release", messageFrom("1", both, "", "order-1"), skipped)

			work := store.Work{Consumer: name, One: store.InboxPlace{Queue: both, Type: "payments"}, Other: store.InboxPlace{Queue: both, Type: "refunds"}}
			if err := s.DeclareWork(t.Context(), work); err != nil {
				t.Fatal(err)
			}
			for _, want := range []string{runs, skipped} {
				step("a refund with a key", record("1", both, "refunds", "order-1"), want)
				step("a refund without", record("2", both, "refunds", ""), want)
			}

			step("a record of a consumer with one topic", record("4", "old/books", "old", ""), runs)
			s.declare(t, name, "old/books", "new/books", true)
			step("its duplicate in the renamed topic", record("4", "new/books", "new", ""), skipped)
		}
	})
}
