package app

import (
	"context"

	"github.com/holdfast-mq/holdfast/broker/jetstream"
)

// Takeover is a plan to replace a JetStream push consumer.
type Takeover = jetstream.Takeover

// TakeoverPlanner is a broker that has push consumers to take over.
type TakeoverPlanner interface {
	PlanTakeover(ctx context.Context, queue string, undo bool) (*Takeover, error)
}
