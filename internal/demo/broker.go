package demo

import (
	"context"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
)

// Stage is where the story is played: a broker with one source queue.
type Stage interface {
	broker.Broker
	broker.Places

	// Its Depth of the parked place includes the messages that a drain has in hand.
	failures.Driver

	// Queue is the source queue. It is there.
	Queue() string

	// Send publishes one order and returns when the broker has it. Sent again
	// soon, an id that the broker has already is no second order.
	Send(ctx context.Context, id string, body []byte) error

	// Underway is how many messages will reach the service by themselves:
	// those that wait in the source, are in a consumer's hand, or wait on a
	// rung or in a hold.
	Underway(ctx context.Context) (int, error)
}

// parkedPlace is where the service's orders are parked.
func parkedPlace(s Stage) string {
	name, _ := s.ParkedPlace(s.Queue())
	return name
}
