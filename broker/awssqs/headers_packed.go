package awssqs

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/holdfast-mq/holdfast/broker"
)

// packedName names the attribute that carries all of Holdfast's own data, since SQS allows a message only ten
// attributes.
const packedName = broker.HeaderPrefix + "capture"

// packedAttribute is the JSON content of that attribute. It is mostly found on copies, which the driver sends to park a
// message for a person, to hold it for a later retry, or to replay it.
type packedAttribute struct {
	// Fields holds the headers with Holdfast's prefix: the failure headers (the "capture", which records why and how
	// often the message has failed), and others such as the id of a replay.
	Fields map[string]any `json:"fields,omitempty"`

	// ID is the original's id at SQS or SNS, since each copy gets a new one. Group is the original's message group, and
	// is set if the copy has another: in a FIFO queue, each parked copy gets a group of its own.
	ID    string `json:"id,omitempty"`
	Group string `json:"group,omitempty"`

	// Exchange and Key are the topic and the routing key with which the message was first published. They serve copies
	// that have no failure headers, which would record the same.
	Exchange string `json:"exchange,omitempty"`
	Key      string `json:"key,omitempty"`

	// Dead is the source queue of a dead letter that was copied, or returned from the failure store. SQS reports a
	// source only for messages that it has moved itself.
	Dead string `json:"dead,omitempty"`

	// Sent is when SQS first got a dead letter, in RFC 3339. It survives a return from the failure store or an import,
	// after which SQS reports only the time of the copy.
	Sent string `json:"sent,omitempty"`

	// Parked is on a copy that has replaced an old parked message. It is when SQS got the first, in Unix milliseconds.
	Parked int64 `json:"parked,omitempty"`

	// Wait is how long a held message waits, in ms. It travels with the message, because any consumer of the queue may
	// send it back, and their settings can differ.
	Wait int64 `json:"wait,omitempty"`

	// Folded has those of the message's own attributes that left no room for this one, or that SQS would refuse as
	// empty.
	Folded map[string]foldedAttribute `json:"folded,omitempty"`
}

// foldedAttribute is an attribute inside of another.
type foldedAttribute struct {
	Type   string `json:"type"`
	Text   string `json:"text,omitempty"`
	Binary []byte `json:"binary,omitempty"`
}

// empty reports whether p need not be sent. It ignores Sent and Parked, which therefore travel only with other data.
func (p *packedAttribute) empty() bool {
	return len(p.Fields) == 0 && p.ID == "" && p.Group == "" && p.Exchange == "" && p.Key == "" && p.Dead == "" && p.Wait == 0 && len(p.Folded) == 0
}

// parsePacked reads the attribute. Numbers in Fields become int64 where they are whole and fit, and strings otherwise.
// None becomes a float64, which would round large ones.
func parsePacked(text string) (*packedAttribute, error) {
	var p packedAttribute
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&p); err != nil {
		return nil, fmt.Errorf("awssqs: attribute %s cannot be read: %w", packedName, err)
	}
	for name, v := range p.Fields {
		number, ok := v.(json.Number)
		if !ok {
			continue
		}
		if n, err := number.Int64(); err == nil {
			p.Fields[name] = n
		} else {
			p.Fields[name] = number.String()
		}
	}
	return &p, nil
}

// attribute encodes p. Texts keep their characters, except for U+FFFE and U+FFFF, which SQS refuses unless they are
// escaped.
func (p *packedAttribute) attribute() (types.MessageAttributeValue, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false) // an escaped <, > or & would take six bytes of the message's size
	if err := e.Encode(p); err != nil {
		return types.MessageAttributeValue{}, fmt.Errorf("awssqs: attribute %s: %w: %w", packedName, broker.ErrRefused, err)
	}
	encoded := strings.TrimSuffix(b.String(), "\n")                                      // Encode appends a line end
	text := strings.NewReplacer("\ufffe", `\ufffe`, "\uffff", `\uffff`).Replace(encoded) // each character by its escape
	return textAttribute(text), nil
}

func textAttribute(text string) types.MessageAttributeValue {
	return types.MessageAttributeValue{DataType: aws.String(typeText), StringValue: aws.String(text)}
}

// nonFailureFields returns the fields that are not failure headers. They survive when new failure headers replace the old.
func (p *packedAttribute) nonFailureFields() map[string]any {
	out := map[string]any{}
	for name, v := range p.Fields {
		if !broker.CaptureField(name) {
			out[name] = v
		}
	}
	return out
}

// fold converts attributes to the form that they have in packedAttribute.Folded, and unfold converts them back.
func fold(attributes map[string]types.MessageAttributeValue) map[string]foldedAttribute {
	out := make(map[string]foldedAttribute, len(attributes))
	for name, v := range attributes {
		out[name] = foldedAttribute{Type: aws.ToString(v.DataType), Text: aws.ToString(v.StringValue), Binary: v.BinaryValue}
	}
	return out
}

func (p *packedAttribute) unfold() map[string]types.MessageAttributeValue {
	out := make(map[string]types.MessageAttributeValue, len(p.Folded))
	for name, f := range p.Folded {
		v := types.MessageAttributeValue{DataType: aws.String(f.Type), BinaryValue: slices.Clone(f.Binary)}
		if !strings.HasPrefix(f.Type, typeBinary) { // a String or a Number; a type may have a label, as in Binary.png
			v.StringValue = aws.String(f.Text)
		}
		out[name] = v
	}
	return out
}
