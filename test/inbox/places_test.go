package inbox

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq"
	"github.com/holdfast-mq/holdfast/inbox"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/triage"
)

// placeWarnings collects the inbox's warnings of two places, each as "queue type, queue type".
type placeWarnings struct {
	mu    sync.Mutex
	pairs []string
}

func watchPlaceWarnings(t *testing.T) *placeWarnings {
	w := &placeWarnings{}
	before := slog.Default()
	slog.SetDefault(slog.New(slog.NewJSONHandler(w, nil)))
	t.Cleanup(func() {
		slog.SetDefault(before)
		log.SetOutput(os.Stderr)
	})
	return w
}

func (w *placeWarnings) Write(line []byte) (int, error) {
	var entry map[string]any
	err := json.Unmarshal(line, &entry)
	if entry["level"] == "WARN" && strings.Contains(fmt.Sprint(entry["msg"]), "two places") {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.pairs = append(w.pairs, fmt.Sprintf("%v %v, %v %v", entry["queue"], entry["type"], entry["other_queue"], entry["other_type"]))
	}
	return len(line), err
}

// want compares the warnings since its last call.
func (w *placeWarnings) want(t *testing.T, when string, pairs ...string) {
	t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if !slices.Equal(w.pairs, pairs) {
		t.Errorf("%s: warned of %q, want %q", when, w.pairs, pairs)
	}
	w.pairs = nil
}

// entryPoints returns each way to the inbox, under a name that this process has not warned of. Each counts its effects.
func (s *service) entryPoints(effects *int) map[string]holdfast.Handler {
	name := rand.Text()
	apply := func(context.Context) error { *effects++; return nil }
	inTx := func(ctx context.Context, fn func(transaction, store.InboxTx) error) error {
		return s.in(ctx, func(tx transaction) error { return fn(tx, tx.storeTx) })
	}
	inWrapper := func(ctx context.Context, fn func(transaction, store.InboxTx) error) error {
		return s.in(ctx, func(tx transaction) error { return fn(tx, tx) })
	}
	each := func(ctx context.Context, _ transaction, _ *holdfast.Message) error { return apply(ctx) }
	ownID := func(m *holdfast.Message) inbox.ID { return inbox.ID{Message: m.ID} }
	return map[string]holdfast.Handler{
		"Handle":                 inbox.Handle(name+"handle", inTx, func(ctx context.Context, _ transaction, _ int, _ *holdfast.Message) error { return apply(ctx) }),
		"Batch with its own id":  inbox.Batch[transaction]{Consumer: name + "batch", Transaction: inTx, Each: each, ID: ownID}.HandleOne,
		"Batch with its wrapper": inbox.Batch[transaction]{Consumer: name + "wrapper", Transaction: inWrapper, Each: each}.HandleOne,
		"Once": func(ctx context.Context, m *holdfast.Message) error {
			return s.in(ctx, func(tx transaction) error {
				_, err := inbox.Once(ctx, tx, name+"once", inbox.Of(m), apply)
				return err
			})
		},
		"After": func(ctx context.Context, m *holdfast.Message) error {
			_, err := inbox.After(ctx, s, name+"after", inbox.Of(m), apply)
			return err
		},
	}
}

func messageFrom(id, queue, kind, key string) *holdfast.Message {
	return &holdfast.Message{ID: id, Type: kind, Body: []byte("1"), Origin: holdfast.Origin{Queue: queue, Key: key}}
}

func TestOnce_warns_once_of_one_id_from_two_places(t *testing.T) {
	eachDatabase(t, func(t *testing.T, _ dbAddress, s *service) {
		warnings := watchPlaceWarnings(t)
		var effects int
		for name, handle := range s.entryPoints(&effects) {
			for _, step := range []struct {
				what     string
				message  *holdfast.Message
				effects  int
				warnings []string
			}{
				{"a new message", messageFrom("1", "orders", "paid", "eu"), 1, nil},
				{"its duplicate, under another key", messageFrom("1", "orders", "paid", "us"), 0, nil},
				{"a duplicate from nowhere", messageFrom("1", "", "", ""), 0, nil},
				{"a duplicate sent straight to the queue", messageFrom("1", "orders", "", "orders"), 0, nil},
				{"a second queue", messageFrom("1", "mail", "paid", ""), 0, []string{"mail paid, orders paid"}},
				{"another message", messageFrom("2", "mail", "sent", ""), 1, nil},
				{"the same queues, the other way round", messageFrom("2", "orders", "sent", ""), 0, nil},
				{"a second type", messageFrom("1", "orders", "zurück'\"", ""), 0, []string{"orders paid, orders zurück'\""}},
				{"that type again", messageFrom("1", "orders", "zurück'\"", ""), 0, nil},
				{"a key instead of a type", messageFrom("1", "orders", "", "shipped"), 0, []string{"orders paid, orders shipped"}},
				{"a record without a place", messageFrom("3", "", "", ""), 1, nil},
				{"its duplicate", messageFrom("3", "audit", "paid", ""), 0, nil},
				{"a type that is not text", messageFrom("4", "orders", "\xff\x00", ""), 1, nil},
				{"a type that is too long", messageFrom("5", "orders", strings.Repeat("x", 1025), ""), 1, nil},
				{"its duplicate", messageFrom("5", "orders", strings.Repeat("x", 1025), ""), 0, nil},
			} {
				effects = 0
				if err := handle(t.Context(), step.message); err != nil || effects != step.effects {
					t.Errorf("%s, %s: %d effects, %v", name, step.what, effects, err)
				}
				warnings.want(t, name+", "+step.what, step.warnings...)
			}
		}
	})
}

func TestBatch_warns_of_the_right_message(t *testing.T) {
	eachDatabase(t, func(t *testing.T, _ dbAddress, s *service) {
		warnings := watchPlaceWarnings(t)
		batch := inbox.Batch[transaction]{
			Consumer: rand.Text(),
			Transaction: func(ctx context.Context, fn func(transaction, store.InboxTx) error) error {
				return s.in(ctx, func(tx transaction) error { return fn(tx, tx.storeTx) })
			},
			Each: func(ctx context.Context, tx transaction, m *holdfast.Message) error { return tx.apply(ctx, m.ID) },
		}
		for _, messages := range [][]*holdfast.Message{
			{messageFrom("c", "orders", "paid", ""), messageFrom("a", "orders", "placed", "")},
			{messageFrom("c", "orders", "refunded", ""), messageFrom("b", "orders", "sent", ""), messageFrom("a", "orders", "placed", ""), messageFrom("b", "orders", "lost", "")},
		} {
			if err := batch.Handle(t.Context(), messages); err != nil {
				t.Fatal(err)
			}
		}
		s.wantEffects(t, "a", "b", "c")
		warnings.want(t, "two batches", "orders paid, orders refunded", "orders lost, orders sent")
	})
}

func TestOnce_does_not_warn_of_retries_and_replays(t *testing.T) {
	onDatabases(t, []string{onSQLite}, func(t *testing.T, _ dbAddress, s *service) {
		t.Run("membroker", func(t *testing.T) {
			b := membroker.New()
			t.Cleanup(func() { _ = b.Close() })
			b.DeclareQueue(queue)
			b.Bind("shop", "order.paid", queue)
			b.Bind("shop", "order.refunded", queue)
			checkWaysBack(t, b, s, "shop")
		})
		for _, r := range testenv.RabbitMQs(t) {
			t.Run(r.Name, func(t *testing.T) {
				url := r.VHost(t)
				if err := declare(t, url).QueueBind(queue, "#", "amq.topic", false, nil); err != nil {
					t.Fatal(err)
				}
				b, err := rabbitmq.Open(t.Context(), rabbitmq.Config{URL: url})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = b.Close() })
				checkWaysBack(t, b, s, "amq.topic")
			})
		}
	})
}

// checkWaysBack records a message that has only a routing key. It comes back as a retry, as a replay, and from being set
// aside. Then another event comes with the same id. The handler builds that id itself.
func checkWaysBack(t *testing.T, b operatorBroker, s *service, exchange string) {
	warnings := watchPlaceWarnings(t)
	name := rand.Text()
	var calls int
	c := startConsumer(t, b, holdfast.Policy{Ladder: []time.Duration{time.Second}}, func(ctx context.Context, m *holdfast.Message) error {
		calls++
		err := s.in(ctx, func(tx transaction) error {
			_, err := inbox.Once(ctx, tx, name, inbox.ID{Message: "4711"}, func(context.Context) error { return nil })
			if err == nil && calls == 3 {
				return inbox.SetAside(ctx, tx, name, m, "later", "")
			}
			return err
		})
		if err == nil && calls <= 2 {
			return errors.New("failed after the commit")
		}
		return err
	})
	send := func(key string) {
		if err := b.Publish(t.Context(), broker.Target{Exchange: exchange, Key: key}, &holdfast.Message{ID: key}); err != nil {
			t.Fatal(err)
		}
	}
	send("order.paid")
	testenv.Eventually(t, waitTimeout, "it is parked after its retry", func() bool { return c.Books().Parked == 1 })
	parked, _ := b.ParkedPlace(queue)
	if _, _, err := triage.Replay(t.Context(), b, triage.Place{Queue: parked}, triage.ReplayOptions{Queue: queue}); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, waitTimeout, "its replay is set aside", func() bool { return c.Books().Done == 1 })
	rows, err := s.Asides(t.Context(), store.AsideFilter{Consumer: name})
	if err == nil {
		_, _, err = triage.ReplayAsides(t.Context(), s, b, rows, triage.AsideOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, waitTimeout, "it comes back", func() bool { return c.Books().Done == 2 })
	warnings.want(t, "one message")
	send("order.refunded")
	testenv.Eventually(t, waitTimeout, "the refund is skipped", func() bool { return c.Books().Done == 3 })
	warnings.want(t, "a refund with the same id", queue+" order.paid, "+queue+" order.refunded")
}
