package demo

import (
	"context"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
)

// Backend is the demo's broker, with one source queue.
type Backend interface {
	broker.Broker
	broker.Places
	broker.Sifter

	// Its Depth of the parked queue includes a drain's unacknowledged messages.
	failures.Driver

	// Queue is the source queue. It is there.
	Queue() string

	// Send publishes one order and returns when the broker has it. Sent again
	// soon, an id that the broker has already is no second order.
	Send(ctx context.Context, id string, body []byte) error

	// Underway counts the messages that will reach the service by themselves: those that are ready,
	// unacknowledged, delayed or held.
	Underway(ctx context.Context) (int, error)
}

// parkedQueue is where the service's orders are parked.
func parkedQueue(s Backend) string {
	name, _ := s.ParkedPlace(s.Queue())
	return name
}
