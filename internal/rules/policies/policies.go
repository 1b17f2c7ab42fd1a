// Package policies works out what RabbitMQ's policies do to a queue, even before the queue exists. A policy for all
// queues, such as a TTL, can delete the failed messages that Holdfast must keep. Start with [Removals] and
// [DeliveryLimit].
package policies

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/topology"
)

// Apply fills in the policies that a queue will get when it is declared; see [management.Queue.ApplyPolicies]. Among
// policies of equal priority RabbitMQ may choose any, so Apply assumes one that removes messages.
func Apply(q *management.Queue, all []management.Policy) error {
	// The length of the description is a rough measure: it is 0 for a harmless policy.
	harm := func(p management.Policy) int { return len(Removals(&management.Queue{Effective: p.Definition})) }
	mostHarmfulFirst := slices.SortedStableFunc(slices.Values(all), func(a, b management.Policy) int { return harm(b) - harm(a) })
	return q.ApplyPolicies(mostHarmfulFirst)
}

// Removals says when RabbitMQ removes messages that only wait in q, as in `after 25m0s (policy "all")`. It is empty if
// no TTL, expiry or length limit does so.
func Removals(q *management.Queue) string {
	settings := q.InForce()
	var rules []string
	add := func(argument string, describe func(int64) string) {
		if n, has := settings.Number(argument); has && n >= 0 {
			rules = append(rules, fmt.Sprintf("%s (%s)", describe(n), setBy(q, argument, n)))
		}
	}
	add(topology.ArgMessageTTL, func(ms int64) string { return fmt.Sprint("after ", time.Duration(ms)*time.Millisecond) })
	add(topology.ArgExpires, func(ms int64) string {
		return fmt.Sprint("when the queue is unused for ", time.Duration(ms)*time.Millisecond)
	})
	if !settings.RefusesWhenFull() { // a queue that refuses new messages drops no old ones
		add(topology.ArgMaxLength, func(n int64) string { return fmt.Sprintf("above a length of %d", n) })
		add(topology.ArgMaxLengthBytes, func(n int64) string { return fmt.Sprintf("above %d bytes", n) })
	}
	return strings.Join(rules, ", and ")
}

// IsFull reports whether q has reached its length limit.
func IsFull(q *management.Queue) bool {
	limit, has := q.InForce().Number(topology.ArgMaxLength)
	return has && limit >= 0 && q.Ready >= limit
}

// setBy names where the value of a setting comes from: the queue's own argument, or a policy.
func setBy(q *management.Queue, argument string, value int64) string {
	switch declared, has := q.Arguments.Number(argument); {
	case has && declared == value:
		return "argument " + argument
	case q.Operator == "":
		return fmt.Sprintf("policy %q", q.Policy)
	case q.Policy == "":
		return fmt.Sprintf("operator policy %q", q.Operator)
	}
	return fmt.Sprintf("policy %q or operator policy %q", q.Policy, q.Operator)
}
