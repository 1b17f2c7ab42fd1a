package doctor

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// findStuckDeliveries finds messages that a quorum queue still assigns to a consumer on a node that was killed.
// RabbitMQ 4 returns those by itself, and has clients without channels.
func findStuckDeliveries(f *Facts) (found []Finding) {
	if !f.canCompare() || f.traffic().interval() < minGapForRejections || !strings.HasPrefix(f.RabbitMQ.Overview.Version, "3.") {
		return nil
	}
	for _, v := range f.vhosts() {
		for i := range v.queues {
			q := &v.queues[i]
			n := f.stuckDeliveries(v.before[q.Name], q)
			if n <= 0 {
				continue
			}
			found = append(found, Finding{
				Severity: Warning, Subject: v.subject("queue", q.Name),
				Summary:  fmt.Sprintf("no client has %d of its unacknowledged messages, and RabbitMQ does not deliver them again", n),
				Evidence: []string{fmt.Sprintf("the queue counts %d, which its channels do not account for; its leader is on %q", q.Unacked, q.Node)},
				Notice:   "after a node was killed, some messages are not processed. They are not lost",
				Remedy: []string{
					"Give the queue a new leader: restart the node " + textfmt.ShellQuote(q.Node) + ". First check that the other nodes can do without it:",
					"rabbitmq-queues -n " + textfmt.ShellWord(q.Node) + " check_if_node_is_quorum_critical",
				},
				Limits: "the counts are some seconds old: run the doctor again before you restart a node",
			})
		}
	}
	return found
}

// stuckDeliveries is how many unacknowledged messages of a queue no channel had in either snapshot.
func (f *Facts) stuckDeliveries(before, now *managementQueue) int64 {
	if before == nil || now.Unacked == 0 || now.Type != "quorum" || len(now.Members) < 2 || now.Brief || strings.HasPrefix(now.Name, "mqtt-subscription-") {
		return 0
	}
	busy := now.Totals != before.Totals
	return min(unaccounted(f.Before, before, busy), unaccounted(f.RabbitMQ, now, busy))
}

// unaccounted is a lower bound on the unacknowledged messages of q that no channel has. Queues and channels are
// sampled at different times, so the consumers of a busy queue count with their whole prefetch.
func unaccounted(s *management.Snapshot, q *managementQueue, busy bool) int64 {
	if len(s.Nodes) == 0 || !s.ListsClients() { // a user who may not see nodes sees only their own channels
		return 0
	}
	n := q.Unacked
	for i := range s.Channels {
		if c := &s.Channels[i]; c.VHost == q.VHost { // any channel can have polled it, or cancelled its consumer
			n -= c.Unacked
		}
	}
	if !busy {
		return n
	}
	for _, c := range s.Consumers {
		if c.VHost == q.VHost && c.Queue == q.Name {
			n -= cmp.Or(c.Prefetch, q.Unacked)
		}
	}
	if q.Totals.Fetched > 0 {
		return 0 // no prefetch limits a worker that polls
	}
	return n
}
