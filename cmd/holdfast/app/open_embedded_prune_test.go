package app

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/triage"
)

func TestEmbedded_is_pruned_by_each_name_that_a_consumer_takes(t *testing.T) {
	b := openFolder(t, t.TempDir())
	database, err := OpenStore(t.Context(), StoreConfig{URL: "sqlite:" + filepath.Join(t.TempDir(), "store.db")})
	if err != nil {
		t.Fatal(err)
	}
	defer database.Close()
	for _, queue := range []string{"a/twice", "b/twice", "shop/billing", "a/shop", "mail.out", "mail.retry"} {
		publishTo(t, b, queue)
	}
	for i, queue := range []string{"billing", "shop", "mail.out", "mail.retry", "a/twice"} {
		failedAt := time.Date(2026, time.March, 1+i, 0, 0, 0, 0, time.UTC)
		parkIn(t, b, queue, failedAt)
		if at, found, err := triage.OldestParked(b, queue)(t.Context()); !at.Equal(failedAt) {
			t.Errorf("%s on the broker: %v, %v, %v", queue, at, found, err)
		}
		if at, found, err := failures.New(database).OldestParked(b, queue)(t.Context()); !at.Equal(failedAt) {
			t.Errorf("%s with a store: %v, %v, %v", queue, at, found, err)
		}
	}
	if _, _, err := triage.OldestParked(b, "twice")(t.Context()); !errors.Is(err, broker.ErrConfig) {
		t.Errorf("a name of two queues: %v", err)
	}
}

func parkIn(t *testing.T, b Broker, queue string, failedAt time.Time) {
	t.Helper()
	source, err := FullQueueName(t.Context(), b, queue, nil)
	if err != nil {
		t.Fatal(err)
	}
	capture := broker.Capture{ID: "a", Reason: broker.ReasonVerdict, Attempt: 1, FirstFailedAt: failedAt, FailedAt: failedAt, Origin: broker.Origin{Queue: source}}
	m := &broker.Message{Headers: map[string]any{}}
	capture.EachText(func(name, value string) { m.Headers[name] = value })
	parked, _ := b.ParkedPlace(source)
	if err := b.Publish(t.Context(), broker.Target{Queue: parked}, m); err != nil {
		t.Fatal(err)
	}
}
