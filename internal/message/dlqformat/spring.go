package dlqformat

import (
	"cmp"
	"strings"
)

// spring is Spring AMQP's RepublishMessageRecoverer. Spring Cloud Stream writes the same
// headers. Both count attempts in memory, and neither records the queue.
var spring = library{
	name: "Spring AMQP",
	fields: []string{
		"x-exception-message", "x-exception-stacktrace", "x-original-exchange", "x-original-routingKey",
		"retry-count", // since 3.2, for a listener that publishes its own retries
	},
	read: func(l DeadLetter) (Record, bool) {
		h := table(l.Headers)
		trace, message := h.text("x-exception-stacktrace"), h.text("x-exception-message")
		if trace == "" && message == "" {
			return Record{}, false
		}
		return Record{Task: h.text("__TypeId__"), Error: cmp.Or(trace, message), ErrorType: exceptionClass(trace)}, true
	},
	claim: func(place string, h table) Claim {
		if !h.has("x-original-routingKey") {
			return Claim{}
		}
		c := Claim{Exchange: h.text("x-original-exchange"), Key: h.text("x-original-routingKey"), Moved: true}
		queue, stream := strings.CutSuffix(place, ".dlq")
		switch {
		case c.Exchange == "": // its keys are the names of queues
			c.Queue = c.Key
		case stream && strings.HasPrefix(queue, c.Exchange+"."): // Spring Cloud Stream: <exchange>.<group>.dlq
			c.Queue = queue
		}
		return c
	},
}
