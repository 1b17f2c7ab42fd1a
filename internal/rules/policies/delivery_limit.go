package policies

import (
	"fmt"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/topology"
)

// A quorum queue drops or dead-letters a message that has been returned more often than its delivery limit allows.
// Holdfast reads a queue by taking messages and giving them back, which can count towards that limit. So it must know
// the limit, and tell people how to lift it.
//
// In this file, brokerDefault is the limit of a queue that states none. RabbitMQ 3 has no such default, so an absent
// one identifies that release. It matters because -1 means "no limit" only in later releases.

const deliveryLimitKey = "delivery-limit"

// DeliveryLimit returns how often a message may return to a quorum queue. It is absent if there is no limit. The lowest
// stated limit counts, because a policy beats an argument of -1, and the limit that the broker reports may be older
// than the policy.
func DeliveryLimit(q *management.Queue, brokerDefault optional.Count) optional.Count {
	var stated []int64
	if n, has := q.Arguments.Number(topology.ArgDeliveryLimit); has {
		stated = append(stated, n)
	}
	if n, has := q.Effective.Number(deliveryLimitKey); has {
		stated = append(stated, n)
	}
	if q.DeliveryLimit != 0 {
		stated = append(stated, q.DeliveryLimit)
	}
	if len(stated) == 0 {
		return brokerDefault
	}
	if !brokerDefault.Known() { // RabbitMQ 3 takes -1 for 0
		return optional.Counted(max(slices.Min(stated), 0))
	}
	finite := slices.DeleteFunc(stated, func(n int64) bool { return n < 0 })
	if len(finite) == 0 {
		return optional.Count{}
	}
	return optional.Counted(slices.Min(finite))
}

// TooLowForHold says, in the words of [Removals], how a hold queue can lose messages to a very low delivery limit. It
// is empty for other queues and limits.
//
// A hold queue keeps messages through an outage. Consumers take them at intervals and replace them by copies, which
// resets their count. In between, a message must survive a consumer's crash and one more read.
func TooLowForHold(q *management.Queue) string {
	const lowestSafeLimit = 2
	source, _ := topology.SourceOf(q.Name) // the queue whose messages q keeps, by its name
	isHoldQueue := q.Name == topology.Hold(source)
	limit, has := q.Effective.Number(deliveryLimitKey)
	isTooLow := has && limit >= 0 && limit < lowestSafeLimit
	if !isHoldQueue || !isTooLow {
		return ""
	}
	return fmt.Sprintf("if consumers crash while they read it, because its delivery limit is %d (%s)", limit, setBy(q, topology.ArgDeliveryLimit, limit))
}

// DelaysReturns reports whether the queue's delayed retry, a feature of RabbitMQ 4.3, hides a message that a reader
// gives back.
func DelaysReturns(q *management.Queue) bool {
	argument, _ := q.Arguments.Text("x-delayed-retry-type")
	policy, _ := q.Effective.Text("delayed-retry-type")
	return slices.ContainsFunc([]string{argument, policy}, func(kind string) bool { return kind == "all" || kind == "returned" })
}

// LiftDeliveryLimit tells people how to free q of its limit. all has the broker's policies, and may be empty if those
// cannot be listed.
func LiftDeliveryLimit(q *management.Queue, all []management.Policy, brokerDefault optional.Count) string {
	const regular, ofOperator = false, true
	regularPolicy, regularIsListed := findPolicy(all, q.VHost, q.Policy, regular)
	operatorPolicy, operatorIsListed := findPolicy(all, q.VHost, q.Operator, ofOperator)
	argument, hasArgument := q.Arguments.Number(topology.ArgDeliveryLimit)
	limitByPolicy, policyHasLimit := q.Effective.Number(deliveryLimitKey)
	_, operatorSetsLimit := operatorPolicy.Definition.Number(deliveryLimitKey)
	operatorMaySetLimit := q.Operator != "" && !operatorIsListed && policyHasLimit
	isRabbitMQ3 := !brokerDefault.Known()
	switch {
	case hasArgument && (argument >= 0 || isRabbitMQ3):
		return "replace the queue by one without its argument x-delivery-limit, which no policy can lift"
	case policyHasLimit && limitByPolicy < 0: // a policy lifts the limit already, but has had no effect yet
		return "wait some seconds for its new policy. If that does not help, declare it with x-delivery-limit: -1"
	case operatorSetsLimit, operatorMaySetLimit:
		return fmt.Sprintf("have the queue exempted from any delivery-limit of operator policy %q, and then look again", q.Operator)
	case isRabbitMQ3:
		return fmt.Sprintf("exempt the queue from the delivery-limit of policy %q", q.Policy)
	case q.Policy != "" && !regularIsListed:
		return fmt.Sprintf(`give the queue a copy of policy %q with a higher priority and "delivery-limit": -1`, q.Policy)
	}
	p := unlimitedPolicy(q, regularPolicy)
	return "add a policy on the management page, without the quotes: " + Fields(p) + ". Or run: " + Command(p)
}

func findPolicy(all []management.Policy, vhost, name string, operator bool) (management.Policy, bool) {
	i := slices.IndexFunc(all, func(p management.Policy) bool { return p.VHost == vhost && p.Name == name && p.Operator == operator })
	if i < 0 {
		return management.Policy{}, false
	}
	return all[i], true
}

// unlimitedPolicy returns a policy that lifts the limit of q. It repeats the definition of the present policy, because
// only one policy applies to a queue.
func unlimitedPolicy(q *management.Queue, present management.Policy) management.Policy {
	definition := management.Arguments{}
	maps.Copy(definition, present.Definition)
	definition[deliveryLimitKey] = -1
	return management.Policy{
		VHost: q.VHost, Name: "unlimited-" + q.Name, Pattern: "^" + Literal(q.Name) + "$",
		ApplyTo: "quorum_queues", Priority: present.Priority + 1, Definition: definition,
	}
}
