package gcppubsub

import (
	"encoding/json"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"

	"github.com/holdfast-mq/holdfast/broker"
)

// attrDeadLetter keeps Pub/Sub's record of a dead letter on a consumer's copies, as JSON. Copies drop the record
// itself, which would make them look dead-lettered, but a handler on a dead-letter subscription needs it in every call.
const attrDeadLetter = broker.HeaderPrefix + "dead-letter"

// keepDeadLetterRecord prepares the attributes of a message from the source topic for its copies. Any publisher to
// that topic can write attrDeadLetter, so theirs is dropped.
func keepDeadLetterRecord(attributes map[string]string) {
	delete(attributes, attrDeadLetter)
	if attributes[deadLetterFrom] == "" {
		return
	}
	record := map[string]string{}
	for name, value := range attributes {
		if isDeadLetterRecord(name) {
			record[name] = value
		}
	}
	if text, err := json.Marshal(record); err == nil && len(text) <= maxValue {
		attributes[attrDeadLetter] = string(text)
	}
}

// restoreDeadLetterRecord gives the headers of a copy the record that its original had.
func restoreDeadLetterRecord(headers map[string]any) {
	text, kept := headers[attrDeadLetter].(string)
	if !kept {
		return
	}
	delete(headers, attrDeadLetter)
	var record map[string]string
	_ = json.Unmarshal([]byte(text), &record) // an unreadable one restores nothing
	for name, value := range record {
		if isDeadLetterRecord(name) {
			headers[name] = value
		}
	}
}

// passOnDeadLetterRecord is for a replay. A consumer's own copy that returns to the same handler needs the record again.
func (w destination) passOnDeadLetterRecord(replay, original *pubsubpb.PubsubMessage, returnsToItsHandler bool) {
	if record := original.GetAttributes()[attrDeadLetter]; record != "" && returnsToItsHandler && w.ours() {
		replay.Attributes[attrDeadLetter] = record
	}
}
