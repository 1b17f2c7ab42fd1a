package sidecar

// A worker gets each header as text. If it passes one on, that must arrive as it came, and not as this text.

import (
	"maps"
	"math"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/message/typed"
)

// workerHeaders returns the headers of m as text. For those that are more than their text, values has what
// [typed.Restore] needs.
func workerHeaders(m *holdfast.Message) (texts, values map[string]string) {
	texts = map[string]string{}
	for _, h := range headersWithin(m, anyText, math.MaxInt) { // unlike a request of HTTP, a line has room for all
		texts[h.name] = h.value
		// As lists, these two would let the message's producer send the worker's publications to any queue of RabbitMQ.
		if h.name == "CC" || h.name == "BCC" {
			continue
		}
		if value, isNeeded := typed.Carry(m.Headers[h.name]); isNeeded {
			if values == nil {
				values = map[string]string{}
			}
			values[h.name] = value
		}
	}
	return texts, values
}

// withReceivedValues adds the values of those headers that have the name and the text with which a worker has got them.
func withReceivedValues(headers map[string]string, received *holdfast.Message) map[string]string {
	if len(headers) == 0 {
		return headers
	}
	texts, values := workerHeaders(received)
	all := maps.Clone(headers)
	for name, value := range values {
		if text, isSet := headers[name]; isSet && text == texts[name] {
			all[typed.CarrierPrefix+name] = value
		}
	}
	return all
}
