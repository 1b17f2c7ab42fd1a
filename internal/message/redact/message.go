package redact

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// Message returns the decoded body of m without its hidden values, the names of those, and the values themselves.
// The Tree of that body is what filters and lists may use: a hidden value is [Mask] in it.
func (r Rules) Message(m *broker.Message) (body content.Body, hidden, values []string) {
	body = content.Decode(m)
	text := body.Text
	if body.Guessed && body.Problem == nil && len(r.fields) > 0 {
		body.Problem = content.ErrGuessed
	}
	if body.Problem != nil && len(r.fields) > 0 {
		body.Text = []byte(Mask)
		return body, []string{WholeBody}, []string{string(text)}
	}
	if tree := body.BinaryTree(); tree != nil && (len(r.fields) > 0 || repeatsHeaders(text)) {
		w := r.redactTree(tree)
		for _, v := range w.values {
			values = append(values, string(v.JSON()))
		}
		body.SetTree(tree)
		return body, w.hidden, values
	}
	body.Text, hidden, values = r.redactBody(text)
	if slices.Contains(hidden, WholeBody) {
		if shown, names, elements := r.redactXML(text); len(names) > 0 {
			body.Text = shown
			hidden = names
			values = elements
		}
	}
	if inside := r.hiddenInPayload(text, body.Text); len(inside) > 0 {
		body.Text = []byte(Mask)
		return body, []string{WholeBody}, slices.Concat(values, inside)
	}
	return body, hidden, values
}

// hiddenInPayload returns the hidden values that shown still has in the encoded payload of a site's own wrapper.
func (r Rules) hiddenInPayload(text, shown []byte) (values []string) {
	if len(r.fields) == 0 {
		return nil
	}
	payload := dlqformat.EncodedPayload(dlqformat.DeadLetter{Body: shown})
	if payload != nil && bytes.Equal(payload, dlqformat.EncodedPayload(dlqformat.DeadLetter{Body: text})) {
		_, _, values = r.Message(&broker.Message{Body: payload})
	}
	return values
}

// redactXML masks elements. It returns nothing if a field's name also occurs elsewhere, such as in an attribute.
func (r Rules) redactXML(text []byte) (shown []byte, hidden, values []string) {
	var path []string
	var kept []byte
	var copied int64
	for d := content.XMLDecoder(text); d != nil; {
		start := d.InputOffset()
		token, err := d.Token()
		switch t := token.(type) {
		case nil:
			if !errors.Is(err, io.EOF) || r.mayContainField(append(kept, text[copied:]...)) {
				return nil, nil, nil
			}
			slices.Sort(hidden)
			return append(shown, text[copied:]...), slices.Compact(hidden), values
		case xml.EndElement:
			path = path[:len(path)-1]
		case xml.StartElement:
			path = append(path, strings.ToLower(t.Name.Local))
			if rule := r.matchingRule(path); rule != "" {
				if d.Skip() != nil {
					return nil, nil, nil
				}
				kept = append(kept, text[copied:start]...)
				shown = fmt.Appendf(shown, "%s<%s>%s</%[2]s>", text[copied:start], t.Name.Local, Mask)
				copied = d.InputOffset()
				path = path[:len(path)-1]
				hidden = append(hidden, rule)
				values = append(values, string(text[start:copied]))
			}
		}
	}
	return nil, nil, nil
}
