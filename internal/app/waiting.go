package app

import (
	"context"

	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/internal/policies"
)

// Waiting is a queue in which messages wait for a person, or for the end of a hold.
type Waiting struct {
	Queue string
	Role  doctor.Role // parked, hold, strays or dead

	// Messages is how many there were some seconds ago.
	Messages int

	// Taken is how many of them somebody had in hand.
	Taken int

	// Free says that a look at the messages has no price, where the broker tells.
	Free bool

	// Removals says when the broker removes messages from it, and is empty for never.
	Removals string
}

// FindWaiting lists these queues of one virtual host, also the empty ones, through the
// management API of a RabbitMQ ([ManagementURL]).
func FindWaiting(ctx context.Context, management, vhost, namespace string) ([]Waiting, error) {
	f, err := Gather(ctx, GatherConfig{Management: management, VHost: vhost, Broker: Config{Namespace: namespace}})
	if err != nil {
		return nil, err
	}
	byQueue, ofAny := inHand(f.RabbitMQ)
	costless, removals := map[string]bool{}, map[string]string{}
	for i := range f.RabbitMQ.Queues {
		q := &f.RabbitMQ.Queues[i]
		costless[q.Name], removals[q.Name] = free(q), policies.Removals(q)
	}
	consumed := f.ConsumedDeadLetters(vhost)
	var found []Waiting
	for _, q := range queueLooks(f) {
		role := doctor.Role(q.Role)
		if consumed[q.Queue] && q.Ready > 0 { // while its consumer keeps up, nothing waits there
			role = doctor.RoleDead
		}
		switch role {
		case doctor.RoleParked, doctor.RoleHold, doctor.RoleStrays, doctor.RoleDead:
			taken := min(q.Unacked, byQueue[q.Queue]+ofAny)
			found = append(found, Waiting{Queue: q.Queue, Role: role, Messages: int(q.Messages), Taken: int(taken), Free: costless[q.Queue], Removals: removals[q.Queue]})
		}
	}
	return found, nil
}

// inHand is how many messages of a queue clients can have in hand. The number of a queue stays for some seconds
// after its client has gone, and the client's own goes with it: who looks after a replay sees no ghosts.
//
// A channel counts for the queues that it consumes. Without a consumer it may have messages of any queue.
func inHand(s *management.Snapshot) (byQueue map[string]int64, ofAny int64) {
	queues := map[string][]string{}
	for _, c := range s.Consumers {
		queues[c.Channel] = append(queues[c.Channel], c.Queue)
	}
	byQueue = map[string]int64{}
	for i := range s.Channels {
		c := &s.Channels[i]
		if len(queues[c.Name]) == 0 {
			ofAny += c.Unacked
		}
		for _, q := range queues[c.Name] {
			byQueue[q] += c.Unacked
		}
	}
	return byQueue, ofAny
}
