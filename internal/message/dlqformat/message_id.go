package dlqformat

import "cmp"

// MessageID returns the id that a library has given a message in a header or in the body, or "". It ignores the
// broker's message id property. The message need not have failed.
func MessageID(headers map[string]any, body []byte) string {
	h := table(headers)
	if id := cmp.Or(h.text(watermillID), h.text("NServiceBus.MessageId"), h.text("rbs2-msg-id"), binaryCloudEventID(h)); id != "" {
		return id
	}
	if isCeleryTask(h) {
		return h.text("id")
	}
	for _, lib := range []*library{&dramatiq, &laravel} { // their read also recognises a task that has not failed
		if r, ok := lib.read(DeadLetter{Headers: headers, Body: body}); ok {
			return r.ID
		}
	}
	return structuredCloudEventID(body)
}
