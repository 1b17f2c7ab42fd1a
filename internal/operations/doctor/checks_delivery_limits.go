package doctor

import (
	"cmp"
	"fmt"

	"github.com/holdfast-mq/holdfast/topology"
)

// A quorum queue gives up a message that has reached its delivery limit. It dead-letters the message, or deletes it if
// there is no dead-letter exchange. These checks find limits that delete messages, or do not mean what their author
// thought.

// findLimitsThatDelete finds work queues that have a delivery limit and no dead-letter exchange. It reports them
// together, because on RabbitMQ 4 every quorum queue has such a limit by default.
func findLimitsThatDelete(f *Facts, v *vhost) []Finding {
	var names []string
	highestLimit := int64(0)
	for _, path := range v.paths {
		deletesAtLimit := path.Limit != 0 && !v.hasDeadLetterExchange(path.Queue)
		if !deletesAtLimit || !v.roles[path.Queue].mayBeWorkQueue() {
			continue
		}
		holdfastParksFirst := v.isOrWasConsumedByHoldfast(path.Queue) && path.Limit >= minSafeDeliveryLimit
		if holdfastParksFirst || f.onlyAutoAck(v, path.Queue) {
			continue
		}
		names = append(names, path.Queue)
		highestLimit = max(highestLimit, path.Limit)
	}
	if len(names) == 0 {
		return nil
	}
	return []Finding{{
		Severity: Warning, Subject: fmt.Sprintf("virtual host %q", v.name), Affects: v.queueIDs(names),
		Summary:  fmt.Sprintf("RabbitMQ deletes a message after %d failed deliveries", highestLimit),
		Evidence: []string{fmt.Sprintf("%s without a dead-letter exchange: %s", count(int64(len(names)), "queue"), quoteList(names))},
		Notice:   "a message that crashes its consumer again and again is deleted without a trace",
		Remedy:   f.deadLetterRemedy(v, "dead-letters", names),
		Limits:   policyCopyCaveat + "; RabbitMQ shows the new one after some seconds",
	}}
}

// minSafeDeliveryLimit is the lowest delivery limit that does no harm under a Holdfast consumer. By default, such a
// consumer parks a message (moves it to a queue of failed messages) after 5 crashes, and needs one more delivery for
// that.
const minSafeDeliveryLimit = 6

// onlyAutoAck reports whether a queue is consumed or polled, and only without acknowledgements. Then no message is
// delivered twice, so a delivery limit has no effect.
func (f *Facts) onlyAutoAck(v *vhost, queue string) bool {
	totals := v.byName[queue].Totals
	hasAutoAckClient := v.roles[queue] == RoleFetched && totals.Grabbed == totals.Fetched // each basic.get was without ack
	for _, c := range f.RabbitMQ.Consumers {
		if c.VHost == v.name && c.Queue == queue {
			if c.Ack {
				return false
			}
			hasAutoAckClient = true
		}
	}
	return hasAutoAckClient
}

// findUnlimitedByPolicy finds quorum queues whose policy asks for no delivery limit (-1), while RabbitMQ reports a
// limit.
func findUnlimitedByPolicy(_ *Facts, v *vhost) (found []Finding) {
	for _, q := range v.queues {
		policyLimit, isSet := q.Effective.Number("delivery-limit")
		asksForNoLimit := isSet && policyLimit < 0
		hasLimit := q.Type == "quorum" && q.DeliveryLimit > 0
		if !asksForNoLimit || !hasLimit {
			continue
		}
		found = append(found, Finding{
			Severity: Warning, Subject: v.subject("queue", q.Name),
			Summary:  fmt.Sprintf("RabbitMQ gives up on a message after %d deliveries, although a policy asks for no limit", q.DeliveryLimit),
			Evidence: []string{fmt.Sprintf("policy %q: delivery-limit -1", cmp.Or(q.Policy, q.Operator))},
			Notice:   "messages leave the queue, although the policy was meant to keep them",
			Remedy:   []string{"Recreate the queue with x-delivery-limit -1: the value works as an argument only."},
		})
	}
	return found
}

// findUnlimitedOnRabbitMQ3 finds queues with x-delivery-limit -1. RabbitMQ 4 reads that as no limit, but RabbitMQ 3
// deletes a message at its first requeue.
func findUnlimitedOnRabbitMQ3(f *Facts, v *vhost) (found []Finding) {
	if topology.RulesOf(f.RabbitMQ.Overview.Version).DefaultLimit > 0 {
		return nil // RabbitMQ 4 or later, since RabbitMQ 3 has no default delivery limit
	}
	for _, q := range v.queues {
		if n, ok := q.Arguments.Number(topology.ArgDeliveryLimit); !ok || n >= 0 {
			continue
		}
		found = append(found, Finding{
			Severity: Error, Subject: v.subject("queue", q.Name),
			Summary:  "RabbitMQ 3 deletes every message of this queue at its first requeue: its delivery limit is -1",
			Evidence: []string{"x-delivery-limit: -1; RabbitMQ " + f.RabbitMQ.Overview.Version},
			Notice:   "messages vanish whenever a consumer is restarted",
			Remedy:   []string{"Recreate the queue without x-delivery-limit: RabbitMQ 3 has no limit then."},
		})
	}
	return found
}
