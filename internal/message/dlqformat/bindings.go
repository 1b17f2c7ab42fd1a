package dlqformat

import (
	"maps"
	"strings"
)

// boundKey is a key of a stored message's Native map. Failure stores keep it.
const boundKey = "routes-to"

// WithBoundQueues returns a copy of native that names the queues to which the exchange and key of a [Claim] lead.
func WithBoundQueues(native map[string]string, queues []string) map[string]string {
	with := map[string]string{}
	maps.Copy(with, native)
	delete(with, boundKey)
	if len(queues) > 0 {
		with[boundKey] = strings.Join(queues, "\n") // RabbitMQ strips line feeds from names
	}
	return with
}

// BoundQueues returns the queues of [WithBoundQueues], or none if they are not known.
func BoundQueues(native map[string]string) []string {
	return strings.FieldsFunc(native[boundKey], func(r rune) bool { return r == '\n' })
}
