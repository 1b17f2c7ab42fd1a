package dlqformat

import (
	"maps"
	"strings"
)

const (
	// AMQP10Properties has the encoded properties of an AMQP 1.0 message. RabbitMQ restores them from this header.
	AMQP10Properties = "x-amqp-1.0-properties"

	// AMQP10Type is the type of a message whose body RabbitMQ has left in the encoding of AMQP 1.0.
	AMQP10Type = "amqp-1.0"

	amqp10Reason = "x-opt-reason"

	// hiddenKey is a key of a stored message's Native map. Failure stores keep it.
	hiddenKey = "hidden-properties"
)

// amqp10 is a consumer that annotates the message which it discards.
var amqp10 = library{
	name:   "AMQP 1.0",
	fields: []string{amqp10Reason},
	read: func(l DeadLetter) (Record, bool) {
		reason := table(l.Headers).text(amqp10Reason)
		return Record{Error: reason}, reason != ""
	},
}

// HidesProperties reports whether RabbitMQ's dead letter l shows that it was sent over AMQP 1.0, and lacks
// [AMQP10Properties]. Read over AMQP 0.9.1, it has no subject. A copy that Holdfast has made has nothing more to lose.
func HidesProperties(l DeadLetter, native map[string]string) bool {
	h := table(l.Headers)
	if !h.has("x-death") || h.has(AMQP10Properties) || h.has("x-holdfast-id") {
		return false
	}
	for name := range h {
		if strings.HasPrefix(name, "x-opt-") {
			return true
		}
	}
	return native[hiddenKey] != "" || l.Type == AMQP10Type
}

// WithHiddenProperties returns a copy of native for a message that is known to have such properties, but not which.
func WithHiddenProperties(native map[string]string) map[string]string {
	with := map[string]string{hiddenKey: "true"}
	maps.Copy(with, native)
	return with
}
