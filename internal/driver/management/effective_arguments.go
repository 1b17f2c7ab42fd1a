package management

import (
	"maps"

	"github.com/holdfast-mq/holdfast/topology"
)

// lowerWinsArguments are the settings of which RabbitMQ takes the lower value, if both a queue's argument and a policy
// have one. For most other settings, the argument wins.
var lowerWinsArguments = map[string]bool{
	topology.ArgMessageTTL: true, topology.ArgExpires: true, topology.ArgMaxLength: true,
	topology.ArgMaxLengthBytes: true, topology.ArgDeliveryLimit: true,
}

// InForce returns the queue with the arguments that apply once its own are merged with its policies. If the broker
// reports the delivery limit, that number wins, because a broker may accept a limit of -1 in a policy and not obey it.
func (q *Queue) InForce() *topology.Queue {
	args := map[string]any{}
	maps.Copy(args, q.Arguments)
	for key, policyValue := range q.Effective {
		name := "x-" + key // the argument for a policy's key
		own, hasOwn := args[name]
		if !hasOwn || q.policyWins(name, policyValue, own) {
			args[name] = policyValue
		}
	}
	if q.DeliveryLimit != 0 {
		args[topology.ArgDeliveryLimit] = float64(q.DeliveryLimit)
	}
	return &topology.Queue{Name: q.Name, Type: q.Type, Effective: args}
}

// policyWins reports whether RabbitMQ prefers a policy's value to the value of the queue's own argument.
func (q *Queue) policyWins(argument string, policyValue, ownValue any) bool {
	if argument == topology.ArgOverflow {
		return q.Type == "quorum" // on a classic queue, the argument wins
	}
	policy, policyIsNumber := policyValue.(float64)
	own, ownIsNumber := ownValue.(float64)
	isLower := policyIsNumber && ownIsNumber && policy < own
	return lowerWinsArguments[argument] && isLower
}
