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

// packedName is the one attribute that everything of ours travels in: a message
// has room for ten.
const packedName = broker.HeaderPrefix + "capture"

// packedAttribute is the JSON content of that attribute.
type packedAttribute struct {
	// Fields holds the failure headers, and an operator's stamps.
	Fields map[string]any `json:"fields,omitempty"`

	// ID is the original's id at SQS or SNS. Group is its message group, if the copy has another.
	ID    string `json:"id,omitempty"`
	Group string `json:"group,omitempty"`

	// Exchange and Key are the route of a copy that has no failure headers to say it.
	Exchange string `json:"exchange,omitempty"`
	Key      string `json:"key,omitempty"`

	// Dead is the source of a dead letter that was copied or given back. SQS says it only of the
	// messages that it has moved itself.
	Dead string `json:"dead,omitempty"`

	// Sent is when SQS first got a dead letter that was given back.
	Sent string `json:"sent,omitempty"`

	// Wait is how long a held message waits, in ms: consumers of one queue may have different policies.
	Wait int64 `json:"wait,omitempty"`

	// Folded are the message's own attributes, where they left no room for
	// this one.
	Folded map[string]foldedAttribute `json:"folded,omitempty"`
}

// foldedAttribute is an attribute inside of another.
type foldedAttribute struct {
	Type   string `json:"type"`
	Text   string `json:"text,omitempty"`
	Binary []byte `json:"binary,omitempty"`
}

func (p *packedAttribute) empty() bool {
	return len(p.Fields) == 0 && p.ID == "" && p.Group == "" && p.Exchange == "" && p.Key == "" && p.Dead == "" && p.Wait == 0 && len(p.Folded) == 0
}

// parsePacked reads the attribute. Numbers become int64 where they are whole, so that the reader can tell a number from
// a text.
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

// attribute writes p. Texts keep their characters except for the two that SQS does not take, which are escaped.
func (p *packedAttribute) attribute() (types.MessageAttributeValue, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(p); err != nil {
		return types.MessageAttributeValue{}, fmt.Errorf("awssqs: attribute %s: %w: %w", packedName, broker.ErrRefused, err)
	}
	text := strings.NewReplacer("\ufffe", `\ufffe`, "\uffff", `\uffff`).Replace(strings.TrimSuffix(b.String(), "\n"))
	return textAttribute(text), nil
}

func textAttribute(text string) types.MessageAttributeValue {
	return types.MessageAttributeValue{DataType: aws.String(typeText), StringValue: aws.String(text)}
}

// stamps returns the fields that are not failure headers. They survive when new failure headers replace the old.
func (p *packedAttribute) stamps() map[string]any {
	out := map[string]any{}
	for name, v := range p.Fields {
		if !broker.CaptureField(name) {
			out[name] = v
		}
	}
	return out
}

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
		if !strings.HasPrefix(f.Type, typeBinary) {
			v.StringValue = aws.String(f.Text)
		}
		out[name] = v
	}
	return out
}
