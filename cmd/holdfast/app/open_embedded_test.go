package app

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/embedded"
)

func TestEmbedded_starts_on_its_folder_and_lets_go_of_it(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	for _, url := range []string{"embedded:" + dir, "EMBEDDED:" + dir + "?sync=always", "embedded:" + dir + "?sync=never"} {
		b, err := Open(t.Context(), Config{URL: url})
		if err != nil {
			t.Fatal(err)
		}
		if place, shared := b.ParkedPlace("ORDERS/billing"); place != "ORDERS/billing.parked" || shared {
			t.Errorf("parked in %s, %v", place, shared)
		}
		if _, err := b.Depth(t.Context(), "ORDERS/billing"); !errors.Is(err, broker.ErrMissing) {
			t.Errorf("the server says %v of a queue that nobody made", err)
		}
		if err := errors.Join(b.Close(), b.Close()); err != nil {
			t.Error(err)
		}
	}
}

func TestEmbedded_listens_when_asked(t *testing.T) {
	dir := t.TempDir()
	b, err := Open(t.Context(), Config{URL: "embedded:" + dir + "?listen=127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Close() })

	again, err := Open(t.Context(), Config{URL: "embedded:" + dir})
	if err != nil {
		t.Fatalf("a second process does not get to the first: %v", err)
	}
	if _, err := again.Depth(t.Context(), "ORDERS/billing"); !errors.Is(err, broker.ErrMissing) {
		t.Errorf("the server says %v of a queue that nobody made", err)
	}
	if err := again.Close(); err != nil {
		t.Error(err)
	}
}

func openFolder(t *testing.T, dir string) Broker {
	b, err := Open(t.Context(), Config{URL: "embedded:" + dir})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Close() })
	return b
}

func publishTo(t *testing.T, b Broker, queue string) {
	t.Helper()
	p, err := holdfast.NewProducer(b, holdfast.ProducerConfig{Queue: queue, Declare: true})
	if err == nil {
		err = errors.Join(p.Publish(t.Context(), "", &holdfast.Message{}), p.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestEmbedded_is_shared_and_outlives_each_owner(t *testing.T) {
	dir := t.TempDir()
	all := []Broker{openFolder(t, dir), openFolder(t, dir), openFolder(t, dir)}
	for i, owner := range all {
		for _, b := range all[i:] {
			publishTo(t, b, "orders")
		}
		if err := owner.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if depth, err := openFolder(t, dir).Depth(t.Context(), "orders/orders"); depth.Messages != 6 {
		t.Errorf("%d messages, %v", depth.Messages, err)
	}
}

func TestEmbedded_admits_nobody_without_the_token_of_its_folder(t *testing.T) {
	dir := t.TempDir()
	openFolder(t, dir)
	_, err := embedded.Start(dir, embedded.Options{})
	owner, ok := errors.AsType[*embedded.InUseError](err)
	if !ok || !strings.HasPrefix(owner.URL, "nats://127.0.0.1:") {
		t.Fatal(err)
	}
	if _, err := nats.Connect(owner.URL); !errors.Is(err, nats.ErrAuthorization) {
		t.Errorf("a client without the token: %v", err)
	}
}

func TestEmbedded_completes_plain_names(t *testing.T) {
	b := openFolder(t, t.TempDir())
	bound := broker.Declaration{Bindings: []broker.Binding{{Exchange: "shop", Key: "order.*"}}}
	if err := b.(broker.Declarer).Declare(t.Context(), "billing", bound); err != nil {
		t.Fatal(err)
	}
	for _, queue := range []string{"billing", "mail.out", "a/twice", "b/twice", "a/shop"} {
		publishTo(t, b, queue)
	}
	for name, want := range map[string]string{
		"billing": "shop/billing", "billing.parked": "shop/billing.parked", "mail.out": "mail_out/mail_out", "shop": "shop", "twice": "twice",
	} {
		if got := broker.QueueName(t.Context(), b, name); got != want {
			t.Errorf("%s is %s, want %s", name, got, want)
		}
	}
	if name, err := FullQueueName(t.Context(), b, "twice", nil); !errors.Is(err, broker.ErrConfig) {
		t.Errorf("it has guessed %q, %v", name, err)
	}
}

func TestEmbedded_names_an_owner_that_does_not_listen(t *testing.T) {
	dir := t.TempDir()
	b, err := embedded.Start(dir, embedded.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Close() })
	again, err := Open(t.Context(), Config{URL: "embedded:" + dir})
	var in *embedded.InUseError
	if again != nil || !errors.Is(err, broker.ErrUnreachable) || !errors.As(err, &in) || in.PID != os.Getpid() {
		t.Fatalf("a second start: %v, %v", again, err)
	}
}

func TestEmbedded_refuses_what_it_cannot_do(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	for url, want := range map[string]string{
		"embedded:":                                       "embedded:DIR",
		"embedded:?listen=127.0.0.1:0":                    "embedded:DIR",
		"embedded://" + dir:                               "one slash or none",
		"embedded:" + dir + "?listen=0.0.0.0:4222":        "loopback",
		"embedded:" + dir + "?listen=u:secret@127.0.0.1:": "address and a port",
		"embedded:" + dir + "?sync=often":                 "must be always or never",
		"embedded:" + dir + "?lisen=127.0.0.1:0":          `"lisen"`,
		"embedded:" + dir + "?%zzsecret":                  "cannot be read",
	} {
		b, err := Open(t.Context(), Config{URL: url})
		if b != nil || !errors.Is(err, broker.ErrConfig) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v, %v; want an error with %q", url, b, err, want)
		}
	}
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a refused URL made the folder: %v", err)
	}
}

func TestJetStream_has_no_shared_parked_queue(t *testing.T) {
	dir := t.TempDir()
	for _, url := range []string{"nats://127.0.0.1:1", "embedded:" + dir} {
		b, err := Open(t.Context(), Config{URL: url, SharedParked: true})
		if b != nil || !errors.Is(err, broker.ErrConfig) || !strings.Contains(err.Error(), "one stream already") {
			t.Errorf("%s: %v, %v", url, b, err)
		}
	}
	b, err := Open(t.Context(), Config{URL: "embedded:" + dir})
	if err != nil {
		t.Fatalf("the folder was not given back: %v", err)
	}
	_ = b.Close()
}

func TestEmbedded_passes_on_what_the_driver_refuses(t *testing.T) {
	dir := t.TempDir()
	b, err := Open(t.Context(), Config{URL: "embedded:" + dir, Namespace: "not a namespace"})
	if b != nil || !errors.Is(err, broker.ErrConfig) || !strings.Contains(err.Error(), "Namespace") {
		t.Errorf("%v, %v", b, err)
	}
}

func TestEmbedded_takes_a_new_binding_of_an_old_queue(t *testing.T) {
	b := openFolder(t, t.TempDir())
	for i, step := range []struct{ bound, sent string }{{"order.placed", "order.placed"}, {"order.paid", "order.paid"}, {"order.*", "order.sent"}} {
		err := errors.Join(
			b.(broker.Declarer).Declare(t.Context(), "billing", broker.Declaration{Bindings: []broker.Binding{{Exchange: "shop", Key: step.bound}}}),
			b.Publish(t.Context(), broker.Target{Exchange: "shop", Key: step.sent}, &broker.Message{}),
		)
		seen, unread := b.Sift(t.Context(), "shop/billing", broker.SiftOptions{}, func(context.Context, *broker.Stored) (broker.Action, error) { return broker.Action{}, nil })
		if err != nil || unread != nil || i > 0 && seen.Seen != i+1 {
			t.Fatalf("%s: %d wait; %v, %v", step.bound, seen.Seen, err, unread)
		}
	}
}
