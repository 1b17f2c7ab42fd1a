package dlqformat

import (
	"cmp"
	"strconv"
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
		if stream {
			c.group = queue
		}
		switch {
		case c.Exchange == "": // its keys are the names of queues
			c.Queue = c.Key
		case stream && strings.HasPrefix(queue, c.Exchange+"."): // Spring Cloud Stream: <exchange>.<group>.dlq
			c.Queue = queue
			c.ByName = true
		}
		return c
	},
}

// InGroup reports whether Spring Cloud Stream would give queue the letter's dead-letter queue. The partitions of a group
// share one.
func (c Claim) InGroup(queue string) bool {
	if c.group == "" {
		return false
	}
	index, hasGroupPrefix := strings.CutPrefix(queue, c.group+"-")
	_, err := strconv.ParseUint(index, 10, 31) // a Java int that is not negative
	isPartition := hasGroupPrefix && err == nil
	return queue == c.group || isPartition
}
