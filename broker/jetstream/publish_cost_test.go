package jetstream

import (
	"strconv"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestPublishMessage_reuses_its_maps_and_mixes_no_headers(t *testing.T) {
	const messages = 200
	made, makeMap := 0, headerPool.New
	headerPool.New = func() any {
		made++
		return makeMap()
	}
	defer func() { headerPool.New = makeMap }()
	sent := make(chan *nats.Msg, messages)
	server := &fakeServer{published: func(_ *fakeServer, m *nats.Msg) { sent <- m }}
	r := &router{broker: &Broker{names: names{"holdfast"}}, conn: mustDial(t, server)}
	target := broker.Target{Queue: "ORDERS/billing"}
	for i := range messages {
		// The fake server answers no lookups, so fill the router's caches.
		_, _ = r.readers.Get(target, func() (targetReader, error) { return targetReader{client: clientHoldfast}, nil })
		_, _ = r.targets.Get(target, func() (string, error) { return "holdfast-work", nil })
		if _, err := r.publishMessage(t.Context(), target, &broker.Message{Headers: map[string]any{strconv.Itoa(i): "own"}}); err != nil {
			t.Fatal(err)
		}
	}
	if made > messages/2 { // with the race detector, a pool drops one item in four
		t.Errorf("%d new maps for %d messages", made, messages)
	}
	for i := range messages {
		if h := (<-sent).Header; h.Get(strconv.Itoa(i)) != "own" || h.Get(strconv.Itoa(i-1)) != "" {
			t.Fatalf("message %d has the headers %v", i, h)
		}
	}
}

func TestEncodeHeaders_allocates_within_its_bound(t *testing.T) {
	const bound = 3 // two for a small map, and the value
	m := &broker.Message{Headers: map[string]any{broker.HeaderOrderingKey: "customer"}}
	if n := testing.AllocsPerRun(100, func() { encodeHeaders(m) }); n > bound {
		t.Errorf("%v allocations; the bound is %d", n, bound)
	}
}
