package dlqformat

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"regexp"
	"strings"
)

// A message in the failure store lacks details of its form on SQS, such as the types of its attributes, or the SNS
// envelope that the driver has taken off. The driver saves those as JSON, the wire record, in the message's Native map
// (the driver's own data). This file reads that record for code that cannot import the driver.

// SQSWireKey is the key of the wire record in Native.
const SQSWireKey = "letter"

// envelopeKey is the key under which [WithoutWire] keeps the name of the envelope.
const envelopeKey = "envelope"

// EnvelopeName returns "SNS" if the driver has taken such an envelope off a stored message, or else "".
func EnvelopeName(native map[string]string) string {
	var wire struct{ Body string } // the body as SQS had it, with any envelope
	text := native[SQSWireKey]
	// Each SNS envelope has the field TopicArn. The first test avoids decoding most records.
	if strings.Contains(text, "TopicArn") && decodeJSON([]byte(text), &wire) && strings.Contains(wire.Body, `"TopicArn"`) {
		return "SNS"
	}
	return native[envelopeKey]
}

// WithoutWire returns native without the wire record, except for the name of its envelope. If values of a message are
// hidden from the viewer, that record would reveal them.
func WithoutWire(native map[string]string) map[string]string {
	if native[SQSWireKey] == "" {
		return native
	}
	rest := maps.Clone(native)
	rest[envelopeKey] = EnvelopeName(native)
	delete(rest, SQSWireKey)
	return rest
}

// ReportedThroughSNS reports whether l, which came in an SNS envelope, got the envelope only after it had failed, as
// when Lambda reports failures to a topic. The consumer has then never seen the envelope, and a replay leaves it out.
// The sign is a report of the failure inside the envelope, in the headers or in the body.
func ReportedThroughSNS(l DeadLetter) bool {
	if l.DeadLettered {
		return false
	}
	hasFailureHeaders := AddedFields(l.Headers, l.Custom) != nil
	return hasFailureHeaders || !bytes.Equal(PayloadOf(l).Body, l.Body)
}

// sqsNumber matches a decimal number, such as 7, -.5 or 1e3.
var sqsNumber = regexp.MustCompile(`^[-+]?(\d+\.?\d*|\.\d+)([eE][-+]?\d+)?$`)

// RestoreSQSNumbers turns each header that was an SQS attribute of the type Number into a [json.Number] again. The
// failure store keeps such values as strings. It changes headers.
func RestoreSQSNumbers(headers map[string]any, native map[string]string) {
	if !strings.Contains(native[SQSWireKey], `"Number`) {
		return
	}
	type attributes map[string]struct{ Type string }
	var wire struct {
		Packed struct{ Folded attributes } // Folded has all of the message's own attributes
		Body   string                      // may be an SNS envelope, which has attributes too
	}
	var sns struct{ MessageAttributes attributes }
	// If either is not such JSON, it has no attributes to restore.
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
