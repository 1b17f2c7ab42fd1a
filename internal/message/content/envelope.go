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

// envelope describes a JSON object that carries another body, its payload, as a string in one of its members.
// Decoding replaces that string with the payload's JSON, so that a path such as Message.order reaches its fields.
type envelope struct {
	name       string
	marker     string // a piece of text that such an envelope contains; a body without it need not be parsed
	member     string // has the payload
	typeMember string // has the payload's content type, if the payload is in Base64
	base64     bool   // the payload is in Base64
}

var envelopes = []envelope{
	{name: "SNS", marker: `TopicArn"`, member: "Message"},
	{name: "CloudEvents", marker: `_base64"`, member: "data_base64", typeMember: "datacontenttype", base64: true},
	{name: "Celery", marker: `body_encoding"`, member: "body", typeMember: "content-type", base64: true},
}

// openEnvelope decodes the payload if Text is one of the envelopes.
func (b *Body) openEnvelope(envelopesLeft int) error {
	if bytes.HasPrefix(b.Text, []byte("eyJ")) { // this is {" in Base64: Celery encodes its whole envelope for SQS
		if text, err := base64.StdEncoding.AppendDecode(nil, b.Text); err == nil && json.Valid(text) {
			b.addLayer("Base64", text, func(text []byte) ([]byte, error) { return base64.StdEncoding.AppendEncode(nil, text), nil })
		}
	}
	for _, e := range envelopes {
		if bytes.Contains(b.Text, []byte(e.marker)) {
			if opened, err := e.open(b, envelopesLeft); opened || err != nil {
				return err
			}
		}
	}
	return nil
}

// open replaces the payload's string in b.Text with the decoded payload. It changes nothing if the payload is not JSON,
// or is only a JSON string. If such a payload is in Base64, open returns an error, because the payload then stays
// unreadable.
func (e envelope) open(b *Body, envelopesLeft int) (opened bool, err error) {
	payloadText, start, end := dlqformat.JSONMember(b.Text, e.member)
	if payloadText == "" {
		return false, nil
	}
	if envelopesLeft == 0 {
		return false, errors.New("it has too many envelopes")
	}
	payload := &broker.Message{Body: []byte(payloadText), Formats: b.formats}
	if e.base64 {
		payload.ContentType, _, _ = dlqformat.JSONMember(b.Text, e.typeMember)
		if payload.Body, err = base64.StdEncoding.DecodeString(payloadText); err != nil {
			return false, err
		}
	}
	inner := decode(payload, envelopesLeft-1)
	isString := bytes.HasPrefix(bytes.TrimSpace(inner.Text), []byte(`"`))
	if isString || !json.Valid(inner.Text) {
		if e.base64 {
			err = cmp.Or(inner.Problem, errors.New("the payload of its envelope is not JSON"))
		}
		return false, err
	}
	outer := *b // the envelope alone, before its payload is joined in
	joined := slices.Concat(b.Text[:start], inner.Text, b.Text[end:])
	b.addLayer(e.name, joined, func(payloadText []byte) ([]byte, error) { return e.wrap(payloadText, inner) })
	if inner.Guessed {
		b.Guessed = true
		b.guessedEntry = inner.guessedEntry
	}
	b.FieldProblem = cmp.Or(b.FieldProblem, inner.FieldProblem)
	err = e.joinTrees(b, outer, inner)
	return true, cmp.Or(inner.Problem, err)
}

// joinTrees gives b one tree for the envelope and its payload, if either is in a binary format. The joined text alone
// would lose the types of that format.
func (e envelope) joinTrees(b *Body, outer, inner Body) error {
	if outer.tree == nil && inner.tree == nil {
		return nil
	}
	tree, envelopeErr := outer.Tree()
	payload, payloadErr := inner.Tree()
	if envelopeErr != nil || payload == nil {
		return cmp.Or(envelopeErr, payloadErr)
	}
	// Change a copy, because the encoder of a binary envelope compares an edit with the original tree.
	joined := &Value{Kind: Object, Children: slices.Clone(tree.Children)}
	payload.Name = e.member
	payloadIndex := slices.Index(tree.Children, tree.Member(e.member)) // open has found that member in the text
	joined.Children[payloadIndex] = payload
	b.tree = joined
	b.treeText = b.Text
	return nil
}

// wrap is the reverse of open: it encodes the payload in an edited text as inner was encoded, and makes it a string
// again.
func (e envelope) wrap(text []byte, inner Body) ([]byte, error) {
	_, start, end := dlqformat.JSONMember(text, e.member)
	if end == 0 || text[start] == '"' { // the edit has removed the payload, or has given it as a string already
		return text, CheckJSON(text)
	}
	payload, err := inner.encode(text[start:end])
	if err != nil {
		return nil, err
	}
	if e.base64 {
		payload = base64.StdEncoding.AppendEncode(nil, payload)
	}
	quoted, err := marshalWithoutHTMLEscapes(string(payload))
	return slices.Concat(text[:start], quoted, text[end:]), err
}
