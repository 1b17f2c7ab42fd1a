package awssqs

// The failure store and exports keep a message as a [broker.Message], which lacks details of its form on SQS: the types
// of attributes, the message group, an SNS envelope. This file saves those details as JSON, and later rebuilds the SQS
// message from both parts.

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// nativeKey is the one key of [broker.Stored.Native]. It holds a [nativeData] as JSON.
const nativeKey = dlqformat.SQSWireKey

// nativeData holds the parts of a rawMessage that a [broker.Message] lacks.
type nativeData struct {
	Packed packedAttribute `json:"packed"` // Holdfast's own attribute, without its Fields; Folded has all the message's attributes
	Group  string          `json:"group,omitempty"`
	Trace  string          `json:"trace,omitempty"`

	// Body is the body as SQS delivered it. It is empty if [encodeBody] reproduces it, which it cannot if an SNS
	// envelope was removed.
	Body string `json:"body,omitempty"`

	// Plain names the headers that have Holdfast's prefix, but were ordinary attributes of a producer.
	Plain map[string]bool `json:"plain,omitempty"`
}

// nativeFields returns the value of [broker.Stored.Native] for msg. m is msg after decoding.
func nativeFields(msg *rawMessage, m *broker.Message) (map[string]string, error) {
	native := nativeData{Packed: *msg.packed, Group: msg.originalGroup(), Trace: msg.trace, Plain: map[string]bool{}}
	native.Packed.Fields = nil
	native.Packed.Folded = fold(msg.attributes)
	native.Packed.ID = msg.originalID()
	native.Packed.Dead = msg.diedIn() // a queue's name
	// Would encoding the body again reproduce the original? encodeBody may add attrTransfer, which marks base64, to
	// newAttrs.
	newAttrs := attributes{}
	newBody := encodeBody(m.Body, newAttrs)
	if newBody != msg.body || !reflect.DeepEqual(newAttrs[attrTransfer], msg.attributes[attrTransfer]) {
		native.Body = msg.body
	}
	for name := range m.Headers {
		if _, isPacked := msg.packed.Fields[name]; !isPacked && strings.HasPrefix(name, broker.HeaderPrefix) {
			native.Plain[name] = true
		}
	}
	text, err := json.Marshal(native)
	return map[string]string{nativeKey: string(text)}, err
}

// restoreRaw rebuilds a drained message as it was received, with an operator's edits. It has a new id, so that no FIFO
// queue takes its copy for a duplicate.
func restoreRaw(m *broker.Stored, keepEnvelopes bool) (*rawMessage, error) {
	var native nativeData
	if err := json.Unmarshal([]byte(cmp.Or(m.Native[nativeKey], "{}")), &native); err != nil {
		return nil, fmt.Errorf("awssqs: the stored attributes cannot be read: %w: %w", broker.ErrRefused, err)
	}
	msg := &rawMessage{id: newID(), body: native.Body, attributes: native.Packed.unfold(), packed: &native.Packed, group: native.Group, trace: native.Trace}
	msg.packed.Fields = nil
	msg.packed.Folded = nil // unfold has made attributes of them
	// keepEnvelopes may have had another value when the message was stored. If the decoded body (m.Message.Body) is no
	// SNS envelope, any envelope in the raw one (msg.body) was removed then. Setting msg.sns makes it count as removed
	// now.
	if !keepEnvelopes || parseSNSEnvelope(string(m.Message.Body)) == nil {
		msg.sns = parseSNSEnvelope(msg.body)
	}
	// Compare the stored message with the original, to find the operator's edits, if there are any. edited and original
	// are the attributes of the two.
	edited, fields := native.attributesOf(m.Message)
	unedited := msg.decode()
	original, _ := native.attributesOf(&unedited)
	needsNewBody := msg.body == "" || !bytes.Equal(unedited.Body, m.Message.Body) // it was not saved, or was edited
	if needsNewBody || !reflect.DeepEqual(original, edited) {
		msg.rewrite(m.Message, original, edited)
	}
	msg.packed.Fields = fields
	return msg, nil
}

// attributesOf splits the headers and properties of m into the message's own attributes, and Holdfast's fields, which
// belong in the packed attribute.
func (n *nativeData) attributesOf(m *broker.Message) (attributes, map[string]any) {
	a, fields := encodeAttributes(m)
	deleteAddedHeaders(a)
	for name, v := range fields {
		if n.Plain[name] {
			a[name] = encodeValue(v)
			delete(fields, name)
		}
	}
	return a, fields
}
