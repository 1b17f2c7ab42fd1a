package dlqformat

import (
	"maps"
	"strings"
)

// Some libraries, such as Spring AMQP, record the exchange and routing key of a failed message, but not its queue. The
// RabbitMQ driver follows that route through the bindings, and notes the queues in the message's Native map (the
// driver's own data), so that later code needs no broker.

// boundQueuesKey is the key of those queues in Native. It is saved in databases, so it must not change.
const boundQueuesKey = "routes-to"

// WithBoundQueues returns a copy of native that names the queues to which the exchange and key of a [Claim] lead.
func WithBoundQueues(native map[string]string, queues []string) map[string]string {
	updated := map[string]string{}
	maps.Copy(updated, native)
	delete(updated, boundQueuesKey)
	if len(queues) > 0 {
		updated[boundQueuesKey] = strings.Join(queues, "\n") // a safe separator: RabbitMQ strips line feeds from names
	}
	return updated
}

// BoundQueues returns the queues of [WithBoundQueues], or none if they are not known.
func BoundQueues(native map[string]string) []string {
	return strings.FieldsFunc(native[boundQueuesKey], func(r rune) bool { return r == '\n' })
}
