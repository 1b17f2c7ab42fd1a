package broker

import (
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/message/typed"
)

// TextHeaders returns the producer's headers as strings, in a new map. It leaves out what Holdfast and the broker
// record about deliveries, so a retry has the same ones as the first attempt. Use it for a tracer, or to pass
// headers on to another message.
//
// Numbers and booleans are written out, times are in RFC 3339, and bytes stay as they are. Lists, tables and
// null values are only in [Message].Headers. Properties such as ID and ContentType are only in their fields, even
// if the broker carries them as headers.
func (m *Message) TextHeaders() map[string]string {
	headers := make(map[string]string, len(m.Headers))
	for name, value := range m.Headers {
		if isBookkeeping(name) {
			continue
		}
		if text, isText := typed.Text(value); isText || text != "" { // bytes that are not UTF-8 come with isText false
			headers[name] = text
		}
	}
	return headers
}

// bookkeepingPrefixes begin the names of headers that Holdfast, RabbitMQ and Pub/Sub add to a failed message.
var bookkeepingPrefixes = []string{HeaderPrefix, "x-first-death-", "x-last-death-", "CloudPubSubDeadLetterSource"}

func isBookkeeping(name string) bool {
	switch name {
	case "x-death", "x-delivery-count", "x-acquired-count", "x-sqs-message-id", "x-sqs-dead-letter-source", "x-pubsub-message-id", "googclient_deliveryattempt":
		return true
	}
	return slices.ContainsFunc(bookkeepingPrefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}
