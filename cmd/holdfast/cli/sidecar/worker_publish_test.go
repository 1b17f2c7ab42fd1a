//go:build unix

package sidecar

import (
	"encoding/json"
	"testing"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker/membroker"
)

func TestWorker_publishes_only_with_done_and_fails_if_that_does(t *testing.T) {
	t.Parallel()
	b := membroker.New()
	defer b.Close()
	b.DeclareQueue("out")
	publisher := NewPublisher(b)
	defer publisher.Close()
	c := newWorkerFixtureWith(t, `ready; while next; do say "${body% *}" ",\"publish\":[{\"queue\":\"${body#* }\",\"body\":\"eA==\"}]"; done`,
		func(w *Workers) { w.cfg.Publisher = publisher })
	c.wants("park out", "park", anyError)
	c.wants("done missing", "retry", `publishing to "missing"`)
	c.wants("done ", "retry", "either an Exchange or a Queue")
	c.wants("done out", "done", anyError)
	if depth, err := b.Depth(t.Context(), "out"); depth.Messages != 1 {
		t.Errorf("%+v, %v", depth, err)
	}
}

func TestPublisher_lets_only_an_optional_event_go_unrouted(t *testing.T) {
	b := membroker.New()
	defer b.Close()
	b.DeclareQueue("out")
	b.Bind("shop", "order.paid", "out")
	publisher := NewPublisher(b)
	defer publisher.Close()
	for line, succeeds := range map[string]bool{
		`{"exchange":"shop","key":"order.seen"}`:                   false,
		`{"exchange":"shop","key":"order.seen","mandatory":true}`:  false,
		`{"exchange":"shop","key":"order.seen","mandatory":false}`: true,
		`{"exchange":"shpo","key":"order.paid","mandatory":false}`: false,
		`{"queue":"missing","mandatory":false}`:                    false,
	} {
		var out workerPublication
		if err := json.Unmarshal([]byte(line), &out); err != nil {
			t.Fatal(err)
		}
		if err := publisher.publish(t.Context(), &holdfast.Message{}, []workerPublication{out}); succeeds != (err == nil) {
			t.Errorf("%s: %v", line, err)
		}
	}
}

func TestPublisher_goes_on_after_an_optional_event_without_a_subscriber(t *testing.T) {
	b := membroker.New()
	defer b.Close()
	b.DeclareQueue("out")
	b.Bind("shop", "order.paid", "out")
	publisher := NewPublisher(b)
	defer publisher.Close()
	optional := workerPublication{Exchange: "shop", Key: "order.seen", Mandatory: new(false)}
	routed := workerPublication{Exchange: "shop", Key: "order.paid"}
	err := publisher.publish(t.Context(), &holdfast.Message{}, []workerPublication{optional, routed, optional, routed})
	if arrived := len(b.Messages("out")); err != nil || arrived != 2 {
		t.Errorf("%d of 2 messages have arrived: %v", arrived, err)
	}
	if publisher.publish(t.Context(), &holdfast.Message{}, []workerPublication{optional, {Queue: "missing"}, routed}) == nil {
		t.Error("a publication to a missing queue counts as sent")
	}
}

func TestPublication_shares_its_id_only_with_its_repeat(t *testing.T) {
	id := func(received, body string, position int) string {
		return workerPublication{}.derivedID(receivedDigest(&holdfast.Message{ID: received, Body: []byte(body)}), position)
	}
	first := id("1", "a", 0)
	if first != id("1", "a", 0) || first == id("2", "a", 0) || first == id("1", "b", 0) || first == id("1", "a", 1) || id("", "a", 0) != "" {
		t.Error("an inbox would drop a new message, or take a repeat")
	}
}
