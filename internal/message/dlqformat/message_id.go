package dlqformat

import "cmp"

// MessageID returns the id that a library keeps outside of the message id property, or "".
func MessageID(headers map[string]any, body []byte) string {
	h := table(headers)
	if id := cmp.Or(h.text(watermillID), h.text("NServiceBus.MessageId"), h.text("rbs2-msg-id"), binaryCloudEventID(h)); id != "" {
		return id
	}
	if isCeleryTask(h) {
		return h.text("id")
	}
	for _, l := range []*library{&dramatiq, &laravel} { // their tasks look the same before they fail
		if r, ok := l.read(DeadLetter{Headers: headers, Body: body}); ok {
			return r.ID
		}
	}
	return structuredCloudEventID(body)
}
