package doctor

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/topology"
)

// findUndeliverable finds dead letters that cannot leave their queue. With at-least-once dead-lettering, a quorum queue
// keeps each dead letter until its target has taken it, and [management.Queue].DeadLetter counts those. In a delay
// queue, they are retries that are overdue.
func findUndeliverable(f *Facts) (found []Finding) {
	for _, v := range f.vhosts() {
		for i := range v.queues {
			q := &v.queues[i]
			stuck := hasStuckDeadLetters(v.before[q.Name], q) || v.hasOverdueRetries(q)
			if !stuck || len(v.possibleTargets[q.Name]) == 0 { // HF001 and HF003 report dead letters without any target
				continue
			}
			evidence, remedy := v.whyUndeliverable(q)
			found = append(found, Finding{
				Severity: Error, Subject: v.subject("queue", q.Name),
				Summary:  fmt.Sprintf("RabbitMQ cannot deliver %s of this queue, and keeps trying", count(q.DeadLetter, "dead letter")),
				Evidence: []string{evidence},
				Notice:   "rejected or delayed messages neither come back nor appear in a dead-letter queue",
				Remedy:   []string{remedy},
			})
		}
	}
	return found
}

// deadLettersInFlight is how many dead letters of a queue RabbitMQ forwards at a time.
const deadLettersInFlight = 32

// hasStuckDeadLetters reports whether the dead letters that a queue still has are stuck, and not just passing. A busy
// queue has some in flight at every snapshot, and no counter shows how many have reached their target. So their number
// must not fall, and either the queue is otherwise idle, or they are too many to be in flight.
func hasStuckDeadLetters(before, now *management.Queue) bool {
	if before == nil || before.DeadLetter < minSignificantCount || now.DeadLetter < before.DeadLetter {
		return false
	}
	nothingMoves := before.Ready == 0 && now.Ready == 0 && now.DeadLetter == before.DeadLetter
	tooManyToBeInFlight := before.DeadLetter > deadLettersInFlight
	return nothingMoves || tooManyToBeInFlight
}

// hasOverdueRetries reports whether a delay queue has expired messages in both snapshots, and nothing has left it in
// between. Unlike [hasStuckDeadLetters], it finds even a single message.
func (v *vhost) hasOverdueRetries(now *management.Queue) bool {
	before := v.before[now.Name]
	role := v.roles[now.Name]
	isDelayQueue := role == RoleRung || role == RoleWaiting // Holdfast's, or another library's
	if !isDelayQueue {
		return false
	}
	if before == nil || before.DeadLetter == 0 || now.DeadLetter < before.DeadLetter {
		return false
	}
	arrived := now.Totals.Published - before.Totals.Published
	noneHasLeft := now.Messages-before.Messages == arrived
	allHaveExpired := now.Ready == 0
	return noneHasLeft && (arrived > 0 || allHaveExpired)
}

// whyUndeliverable looks for the reason why the dead letters of q cannot leave it: a target that is down or full, or a
// missing route. It blames RabbitMQ itself only if it finds none of those.
func (v *vhost) whyUndeliverable(q *management.Queue) (evidence, remedy string) {
	const thenDelivered = " RabbitMQ delivers them within 3 minutes."
	targets := v.certainTargets[q.Name]
	for _, name := range targets {
		target := v.byName[name]
		if target == nil {
			continue
		}
		if !slices.Contains([]string{"running", "idle", "flow", ""}, target.State) {
			return fmt.Sprintf("they go to queue %q, whose state is %s", name, target.State), "Start the nodes of that queue." + thenDelivered
		}
		if target.Ready > 0 && v.hasLengthLimit(name) && v.index.Queue(name).RefusesWhenFull() {
			return fmt.Sprintf("they go to queue %q, which refuses messages while it is full", name), "Make room in that queue." + thenDelivered
		}
	}
	// A route is proven only if the dead letters' routing key is known. It is known if the queue sets it, and for
	// Holdfast's own delay queues ([RoleRung]).
	effective := v.index.Queue(q.Name)
	keyIsKnown := effective.Text(topology.ArgDeadLetterKey) != "" || v.roles[q.Name] == RoleRung
	if len(targets) == 0 || !keyIsKnown {
		exchange, _ := effective.DeadLetter()
		return fmt.Sprintf("they go to exchange %q, and no queue takes them", exchange), "Bind a queue to the exchange, or make room in the one that is full." + thenDelivered
	}
	return fmt.Sprintf("their route to %s is in order", quoteList(targets)),
		fmt.Sprintf("RabbitMQ tries again within 3 minutes. If they stay longer, its dead-letter worker has stopped: restart the node %s. "+
			"Its log may have rabbit_fifo_dlx_sup and reached_max_restart_intensity: https://github.com/rabbitmq/rabbitmq-server/issues/16652", cmp.Or(q.Node, "that leads this queue"))
}
