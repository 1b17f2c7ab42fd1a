package awssqs

// An operator can edit a failed message, or export it and import it again. The operator works on the decoded message,
// but its consumer may be any SQS client, which expects the form that the producer used: an SNS envelope, a body in
// base64, or an attribute type with a label, such as Number.int. Encoding the message afresh would lose these. So the
// functions here apply only the operator's changes to the original SQS message, and leave the rest as it was.

import (
	"bytes"
	"encoding/base64"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/holdfast-mq/holdfast/broker"
)

// changesIfReencoded reports whether msg may change if it is decoded and published again. If so, its original form must
// be saved when an operator reads it. That includes a message with ten attributes, SQS's limit: to add one, the driver
// would move them all into the [packedAttribute].
func (msg *rawMessage) changesIfReencoded() bool {
	for name, v := range msg.attributes {
		isParsed := name == attrTransfer || name == attrTimestamp // decoding does not keep their text
		hasLabel := strings.Contains(aws.ToString(v.DataType), ".")
		if isParsed || hasLabel {
			return true
		}
	}
	return msg.sns != nil || len(msg.attributes) == maxAttributes
}

// rewrite applies an edit to msg. edited is the decoded message after the edit. before and after are the attributes as the
// operator sees them, so they include those inside an SNS envelope. Only the attributes that differ are touched.
func (msg *rawMessage) rewrite(edited *broker.Message, before, after attributes) {
	body := edited.Body
	// msg.body is empty if it was not saved, because encoding the decoded body reproduces it.
	needsNewBody := msg.body == "" || !bytes.Equal(msg.decode().Body, body)
	if msg.sns == nil {
		for _, name := range changedNames(before, after) {
			changeAttribute(msg.attributes, name, after)
		}
		if needsNewBody {
			msg.body = encodeLike(msg.body, body, msg.attributes)
		}
		return
	}

	// An attribute can be on the SQS message, in its envelope, or in both. If it is in both, the operator has seen the
	// one on the message.
	envelopeAttrs := msg.sns.attributes()
	for _, name := range changedNames(before, after) {
		_, onMessage := msg.attributes[name]
		if onMessage {
			changeAttribute(msg.attributes, name, after)
		}
		_, wanted := after[name]
		switch {
		case wanted && !onMessage: // it is new, or only in the envelope
			changeAttribute(envelopeAttrs, name, after)
		case !wanted && !staysInEnvelope(edited, name):
			delete(envelopeAttrs, name)
		}
	}
	text := *msg.sns.Message
	if needsNewBody {
		text = encodeLike(text, body, envelopeAttrs)
	}
	msg.body = msg.sns.rewrite(msg.body, text, envelopeAttrs)
	msg.sns = parseSNSEnvelope(msg.body)
}

// staysInEnvelope reports whether an envelope keeps an attribute that the edited message lacks. That is so for the
// headers that record a failure, unless the user has asked to remove them, as with holdfast replay --remove-header.
func staysInEnvelope(m *broker.Message, name string) bool {
	return broker.FailureFieldOf(m, name) && !slices.Contains(m.Formats.Custom().Remove, name)
}

// withoutRemovedHeaders returns msg without those attributes in its SNS envelope that the user's settings remove from
// each replay ([dlqformat.Custom].Remove). It does not change msg.
func (msg *rawMessage) withoutRemovedHeaders(names []string) *rawMessage {
	if len(names) == 0 {
		return msg
	}
	envelope := parseSNSEnvelope(msg.body)
	if envelope == nil {
		return msg
	}
	envelopeAttrs := envelope.attributes()
	for _, name := range names {
		delete(envelopeAttrs, name)
	}
	stripped := *msg
	stripped.body = envelope.rewrite(msg.body, *envelope.Message, envelopeAttrs)
	return &stripped
}

// changedNames lists the attributes that were added, changed or removed.
func changedNames(before, after attributes) (names []string) {
	all := maps.Clone(before)
	maps.Copy(all, after)
	for name := range all {
		if !reflect.DeepEqual(before[name], after[name]) {
			names = append(names, name)
		}
	}
	return names
}

// changeAttribute gives attrs[name] its value from after, or removes it if after has none. If the base type is the
// same, the attribute keeps the producer's label, as in Number.int. The type Binary.text (typeRawText) is not kept: its
// label is the driver's own, and marks a string that a String attribute cannot carry.
func changeAttribute(attrs attributes, name string, after attributes) {
	v, wanted := after[name]
	if !wanted {
		delete(attrs, name)
		return
	}
	if oldType := aws.ToString(attrs[name].DataType); oldType != typeRawText && strings.HasPrefix(oldType, aws.ToString(v.DataType)+".") {
		v.DataType = &oldType
	}
	attrs[name] = v
}

// encodeLike is [encodeBody], but keeps base64 if the old body was in it. It updates attrTransfer, the attribute that
// declares base64, in attrs to match.
func encodeLike(old string, body []byte, attrs attributes) string {
	if attributeText(attrs, attrTransfer) != base64Encoding {
		return encodeBody(body, attrs)
	}
	if _, err := base64.StdEncoding.DecodeString(old); err == nil && len(body) > 0 {
		return base64.StdEncoding.EncodeToString(body)
	}
	// The old body was not valid base64 after all, or the new one is empty, for which encodeBody has a special form.
	delete(attrs, attrTransfer)
	return encodeBody(body, attrs)
}

// restoreOriginalForm replaces the body and the attributes of o with those of the edited or imported message m, in the
// form of its original. m.Wire records that form, as a [nativeData] in JSON.
func (o *outgoing) restoreOriginalForm(m *broker.Message) error {
	// restoreRaw rebuilds the original from m.Wire, and applies the edits in m. An envelope that m's body lacks counts
	// as removed by decoding, and so comes back.
	const keepEnvelopes = false
	msg, err := restoreRaw(&broker.Stored{Message: m, Native: map[string]string{nativeKey: m.Wire}}, keepEnvelopes)
	if err != nil {
		return err
	}
	delete(msg.attributes, packedName) // the caller adds its own
	o.body = msg.body
	o.attributes = msg.attributes
	return nil
}

// isReplayTo reports whether m is an operator's copy on its way to a consumer: an edited message, or one that is
// imported into the queue from which it first came. Any other import is taken to fill a failure queue.
func isReplayTo(url string, m *broker.Message) bool {
	if m.Headers[broker.HeaderImported] != nil {
		return nameOf(m.Origin.Queue) == nameOf(url)
	}
	return m.Headers[broker.HeaderEdited] != nil
}
