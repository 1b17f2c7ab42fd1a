package awssqs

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
	Packed packedAttribute `json:"packed"` // without its fields, and with all attributes folded
	Group  string          `json:"group,omitempty"`
	Trace  string          `json:"trace,omitempty"`

	// Body is set unless [encodeBody] writes the same, as for an envelope of SNS.
	Body string `json:"body,omitempty"`

	// Plain names the headers that look like our fields, but were a producer's attributes.
	Plain map[string]bool `json:"plain,omitempty"`
}

func nativeFields(l *rawMessage, m *broker.Message) (map[string]string, error) {
	n := nativeData{Packed: *l.packed, Group: l.originalGroup(), Trace: l.trace, Plain: map[string]bool{}}
	n.Packed.Fields = nil
	n.Packed.Folded = fold(l.attributes)
	n.Packed.ID, n.Packed.Dead = l.originalID(), l.diedIn()
	if a := (attributes{}); encodeBody(m.Body, a) != l.body || !reflect.DeepEqual(a[attrTransfer], l.attributes[attrTransfer]) {
		n.Body = l.body
	}
	for name := range m.Headers {
		if _, field := l.packed.Fields[name]; !field && strings.HasPrefix(name, broker.HeaderPrefix) {
			n.Plain[name] = true
		}
	}
	text, err := json.Marshal(n)
	return map[string]string{nativeKey: string(text)}, err
}

// restoreRaw rebuilds a drained message as it was received, with an operator's edits. It has a new id, so that no FIFO
// queue takes its copy for a duplicate.
func restoreRaw(m *broker.Stored, keepEnvelopes bool) (*rawMessage, error) {
	var n nativeData
	if err := json.Unmarshal([]byte(cmp.Or(m.Native[nativeKey], "{}")), &n); err != nil {
		return nil, fmt.Errorf("awssqs: the stored attributes cannot be read: %w: %w", broker.ErrRefused, err)
	}
	l := &rawMessage{id: newID(), body: n.Body, attributes: n.Packed.unfold(), packed: &n.Packed, group: n.Group, trace: n.Trace}
	l.packed.Fields = nil
	l.packed.Folded = nil
	if !keepEnvelopes || parseSNSEnvelope(string(m.Message.Body)) == nil { // it may have been read with another setting
		l.sns = parseSNSEnvelope(l.body)
	}
	now, fields := n.attributesOf(m.Message)
	shown := l.decode()
	was, _ := n.attributesOf(&shown)
	if l.body == "" || !bytes.Equal(shown.Body, m.Message.Body) || !reflect.DeepEqual(was, now) {
		l.rewrite(m.Message.Body, was, now)
	}
	l.packed.Fields = fields
	return l, nil
}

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
