package rabbitmq

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
	"github.com/holdfast-mq/holdfast/topology"
)

func TestNamesFitTheLengthLimit(t *testing.T) {
	t.Parallel()
	n, queue := namesOf(strings.Repeat("n", maxNamespace)), strings.Repeat("q", maxQueueName)
	for _, name := range []string{n.Rung(queue, maxDelay), n.Replay(queue), n.Parked(queue, false), n.Parked(queue, true), topology.Hold(queue)} {
		if len(name) > wire.MaxShortString {
			t.Errorf("%d bytes are too many: %s", len(name), name)
		}
	}
}

func TestParkedAndHoldQueueNames(t *testing.T) {
	t.Parallel()
	for queue, want := range map[string][2]string{
		"orders":    {"orders.parked", "svc.parked"},
		"amq.gen-x": {"svc.parked", "svc.parked"},
	} {
		for i, shared := range []bool{false, true} {
			b, err := Open(t.Context(), Config{URL: "amqp://127.0.0.1:1", Namespace: "svc", SharedParked: shared})
			if err != nil {
				t.Fatal(err)
			}
			name, others := b.ParkedPlace(queue)
			if name != want[i] || others != (name == "svc.parked") {
				t.Errorf("%s parks in %s, shared %v", queue, name, others)
			}
			if hold := b.HoldPlace(queue); hold != queue+".hold" {
				t.Errorf("%s is held in %s", queue, hold)
			}
			b.Close()
		}
	}
}

// TestReplayOutcomesCannotReachParkedOrHoldQueues: an application may have the queues ns.receipts and ns.watch.
func TestReplayOutcomesCannotReachParkedOrHoldQueues(t *testing.T) {
	t.Parallel()
	n := namesOf("billing")
	for word, place := range map[string]topology.Place{"hold": topology.PlaceHold, "parked": topology.PlaceParked} {
		if name, ok := n.watchQueue(word); ok {
			t.Errorf("news can go to %s", name)
		}
		if broker.CheckReceiptQueue(word) == nil || n.Place(n.ReceiptQueue(word)) != place {
			t.Errorf("%s counts as a box", n.ReceiptQueue(word))
		}
	}
}
