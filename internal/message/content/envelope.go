package content

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// envelope is a JSON object that has another body as the text of a member.
type envelope struct {
	name, marker, member, typeMember string
	base64                           bool
}

var envelopes = []envelope{
	{"SNS", `TopicArn"`, "Message", "", false},
	{"CloudEvents", `_base64"`, "data_base64", "datacontenttype", true},
	{"Celery", `body_encoding"`, "body", "content-type", true},
}

func (b *Body) openEnvelope(room int) error {
	if bytes.HasPrefix(b.Text, []byte("eyJ")) { // JSON in Base64, as Celery sends it to SQS
		if text, err := base64.StdEncoding.AppendDecode(nil, b.Text); err == nil && json.Valid(text) {
			b.add("Base64", text, func(text []byte) ([]byte, error) { return base64.StdEncoding.AppendEncode(nil, text), nil })
		}
	}
	for _, e := range envelopes {
		if bytes.Contains(b.Text, []byte(e.marker)) {
			if opened, err := e.open(b, room); opened || err != nil {
				return err
			}
		}
	}
	return nil
}

// open puts the decoded payload in the place of its text.
func (e envelope) open(b *Body, room int) (opened bool, err error) {
	text, start, end := dlqformat.JSONMember(b.Text, e.member)
	if text == "" {
		return false, nil
	}
	if room == 0 {
		return false, errors.New("it has too many envelopes")
	}
	m := &broker.Message{Body: []byte(text), Broker: b.brokerName}
	if e.base64 {
		m.ContentType, _, _ = dlqformat.JSONMember(b.Text, e.typeMember)
		if m.Body, err = base64.StdEncoding.DecodeString(text); err != nil {
			return false, err
		}
	}
	inner := decode(m, room-1)
	if bytes.HasPrefix(bytes.TrimSpace(inner.Text), []byte(`"`)) || !json.Valid(inner.Text) {
		if e.base64 {
			err = cmp.Or(inner.Problem, errors.New("the payload of its envelope is not JSON"))
		}
		return false, err
	}
	outer := *b
	b.add(e.name, slices.Concat(b.Text[:start], inner.Text, b.Text[end:]), func(text []byte) ([]byte, error) { return e.wrap(text, inner) })
	b.Guessed = b.Guessed || inner.Guessed
	b.FieldProblem = cmp.Or(b.FieldProblem, inner.FieldProblem)
	return true, cmp.Or(inner.Problem, e.joinTrees(b, outer, inner))
}

// joinTrees keeps the types of a binary envelope or payload, which the joined text lacks.
func (e envelope) joinTrees(b *Body, outer, inner Body) error {
	if outer.tree == nil && inner.tree == nil {
		return nil
	}
	tree, badEnvelope := outer.Tree()
	payload, badPayload := inner.Tree()
	if badEnvelope != nil || payload == nil {
		return cmp.Or(badEnvelope, badPayload)
	}
	joined := &Value{Kind: Object, Children: slices.Clone(tree.Children)} // an edit compares with the original
	payload.Name = e.member
	joined.Children[slices.Index(tree.Children, tree.Member(e.member))] = payload
	b.tree = joined
	b.treeText = b.Text
	return nil
}

func (e envelope) wrap(text []byte, inner Body) ([]byte, error) {
	_, start, end := dlqformat.JSONMember(text, e.member)
	if end == 0 || text[start] == '"' {
		return text, CheckJSON(text)
	}
	payload, err := inner.encode(text[start:end])
	if err != nil {
		return nil, err
	}
	if e.base64 {
		payload = base64.StdEncoding.AppendEncode(nil, payload)
	}
	quoted, err := marshal(string(payload))
	return slices.Concat(text[:start], quoted, text[end:]), err
}
