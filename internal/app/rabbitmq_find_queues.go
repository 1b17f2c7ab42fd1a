package app

import (
	"cmp"
	"context"

	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/internal/policies"
	"github.com/holdfast-mq/holdfast/topology"
)

// Waiting is a queue in which messages wait for a person, or for the end of a hold.
type Waiting struct {
	Queue string
	Role  doctor.Role // parked, hold, strays or dead

	// Messages is how many there were some seconds ago.
	Messages int

	// Unacked is how many of them were unacknowledged.
	Unacked int

	// SafeToBrowse is true if browsing is known not to count towards a delivery limit.
	SafeToBrowse bool

	// Removals says when the broker removes messages from it, and is empty for never.
	Removals string

	// Sources are the queues whose dead letters go there, if they were published under the name of their queue.
	Sources []string
}

// FindWaiting lists these queues of one virtual host, also the empty ones, through the
// management API of a RabbitMQ ([ManagementURL]).
func FindWaiting(ctx context.Context, management, vhost, namespace string) ([]Waiting, error) {
	f, err := Gather(ctx, GatherConfig{Management: management, VHost: vhost, Broker: Config{Namespace: namespace}})
	if err != nil {
		return nil, err
	}
	byQueue, ofAny := unackedByQueue(f.RabbitMQ)
	browsable, removals := map[string]bool{}, map[string]string{}
	for i := range f.RabbitMQ.Queues {
		q := &f.RabbitMQ.Queues[i]
		browsable[q.Name], removals[q.Name] = safeToBrowse(q), policies.Removals(q)
	}
	sources := deadLetterSources(f.RabbitMQ, vhost)
	consumed := f.ConsumedDeadLetters(vhost)
	var found []Waiting
	for _, q := range queueMetrics(f) {
		role := doctor.Role(q.Role)
		if consumed[q.Queue] && q.Ready > 0 { // while its consumer keeps up, nothing waits there
			role = doctor.RoleDead
		}
		switch role {
		case doctor.RoleParked, doctor.RoleHold, doctor.RoleStrays, doctor.RoleDead:
			taken := min(q.Unacked, byQueue[q.Queue]+ofAny)
			if !f.RabbitMQ.ListsClients() {
				taken = q.Unacked
			}
			found = append(found, Waiting{
				Queue: q.Queue, Role: role, Messages: int(q.Messages), Unacked: int(taken),
				SafeToBrowse: browsable[q.Queue], Removals: removals[q.Queue], Sources: sources[q.Queue],
			})
		}
	}
	return found, nil
}

func deadLetterSources(s *management.Snapshot, vhost string) map[string][]string {
	t, sources := cmp.Or(doctor.Topologies(s)[vhost], &topology.Topology{}), map[string][]string{}
	index := topology.NewIndex(t)
	for _, q := range t.Queues {
		for _, to := range deadLetterDestinations(index, q.Name, q.Name) {
			if to != q.Name {
				sources[to] = append(sources[to], q.Name)
			}
		}
	}
	return sources
}

// unackedByQueue bounds the unacknowledged messages of each queue by the counts of the channels. A queue's own count
// stays stale for some seconds after its client has gone, as after a replay. A channel's count goes with the client.
//
// A channel counts for the queues that it consumes. Without a consumer it may have messages of any queue.
func unackedByQueue(s *management.Snapshot) (byQueue map[string]int64, ofAny int64) {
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
