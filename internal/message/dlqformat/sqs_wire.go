package dlqformat

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"regexp"
	"strings"
)

// SQSWireKey is the key of a stored message's native fields under which the SQS driver keeps the message as it was written.
const SQSWireKey = "letter"

// envelopeKey has the name of the envelope after [WithoutWire].
const envelopeKey = "envelope"

// EnvelopeName names the envelope that the driver has taken off a stored message, or returns "".
func EnvelopeName(native map[string]string) string {
	var wire struct{ Body string }
	text := native[SQSWireKey]
	if strings.Contains(text, "TopicArn") && decodeJSON([]byte(text), &wire) && strings.Contains(wire.Body, `"TopicArn"`) {
		return "SNS"
	}
	return native[envelopeKey]
}

// WithoutWire is for a message with hidden values, which the driver's record repeats.
func WithoutWire(native map[string]string) map[string]string {
	if native[SQSWireKey] == "" {
		return native
	}
	rest := maps.Clone(native)
	rest[envelopeKey] = EnvelopeName(native)
	delete(rest, SQSWireKey)
	return rest
}

// ReportedThroughSNS reports whether l, which was in an envelope, got that only after it had failed. Then its consumer
// has never seen the envelope, and a replay leaves it out.
func ReportedThroughSNS(l DeadLetter) bool {
	if l.DeadLettered {
		return false
	}
	hasFailureHeaders := AddedFields(l.Headers) != nil
	return hasFailureHeaders || !bytes.Equal(PayloadOf(l).Body, l.Body)
}

var sqsNumber = regexp.MustCompile(`^[-+]?(\d+\.?\d*|\.\d+)([eE][-+]?\d+)?$`)

// RestoreSQSNumbers gives the attributes of the type Number that type again. The failure store keeps them as texts.
func RestoreSQSNumbers(headers map[string]any, native map[string]string) {
	if !strings.Contains(native[SQSWireKey], `"Number`) {
		return
	}
	type attributes map[string]struct{ Type string }
	var wire struct {
		Packed struct{ Folded attributes }
		Body   string
	}
	var sns struct{ MessageAttributes attributes }
	decodeJSON([]byte(native[SQSWireKey]), &wire)
	decodeJSON([]byte(wire.Body), &sns)
	for name, value := range headers {
		text, _ := value.(string)
		kind := cmp.Or(wire.Packed.Folded[name].Type, sns.MessageAttributes[name].Type)
		if strings.HasPrefix(kind, "Number") && sqsNumber.MatchString(text) { // a type may have a label, as in Number.int
			headers[name] = json.Number(text)
		}
	}
}
