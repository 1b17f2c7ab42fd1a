package app

import (
	"testing"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
)

func TestRabbitMQList_counts_what_the_consumers_of_other_users_hold(t *testing.T) {
	// With only the tag management, RabbitMQ lists no nodes and none of those consumers.
	snapshot := &management.Snapshot{Queues: []management.Queue{{VHost: "/", Name: "orders", Ready: 69, Unacked: 160, Messages: 229, Consumers: 2}}}
	list := rabbitMQList{facts: &doctor.Facts{RabbitMQ: snapshot}}
	if got := list.describe(&snapshot.Queues[0]).Unacked; got != 160 {
		t.Errorf("want 160 unacknowledged messages, got %d", got)
	}
}
