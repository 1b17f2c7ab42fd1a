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
	"github.com/holdfast-mq/holdfast/internal/message/formats"
)

// Message decodes the body of m, and replaces its hidden values with [Mask], both in its Text and in its Tree. It also
// returns the rules or other reasons that have hidden something, and the hidden values themselves.
func (r Rules) Message(m *broker.Message) (body content.Body, hidden, values []string) {
	body = content.Decode(m)
	unredacted := body.Text

	// If decoding has failed, or has only guessed the names of fields, a hidden field could be anywhere. So hide the
	// whole body.
	if body.Guessed && body.Problem == nil && len(r.fields) > 0 {
		body.Problem = content.ErrGuessed
	}
	if body.Problem != nil && len(r.fields) > 0 {
		body.Text = []byte(Mask)
		return body, []string{WholeBody}, []string{string(unredacted)}
	}

	tree := body.BinaryTree()
	if tree != nil && (len(r.fields) > 0 || mayRepeatHeaders(unredacted)) { // a binary format that may have something to hide
		redactor := r.redactTree(tree)
		for _, v := range redactor.values {
			values = append(values, string(v.JSON()))
		}
		body.SetTree(tree)
		return body, redactor.hidden, values
	}

	body.Text, hidden, values = r.redactBody(unredacted)
	if slices.Contains(hidden, WholeBody) { // it is not JSON, but in XML it may be enough to hide single elements
		if shown, xmlReasons, elements := r.redactXML(unredacted); len(xmlReasons) > 0 {
			body.Text = shown
			hidden = xmlReasons
			values = elements
		}
	}
	if inside := r.hiddenInPayload(m.Formats, unredacted, body.Text); len(inside) > 0 {
		body.Text = []byte(Mask)
		return body, []string{WholeBody}, slices.Concat(values, inside)
	}
	return body, hidden, values
}

// hiddenInPayload returns the hidden values that redaction has missed because they are encoded. A service's own JSON
// wrapper around a failed message may hold that message in Base64, for example. text is the body before redaction, and
// shown is the body after it.
func (r Rules) hiddenInPayload(f *formats.Formats, text, shown []byte) (values []string) {
	if len(r.fields) == 0 {
		return nil
	}
	payload := dlqformat.EncodedPayload(dlqformat.DeadLetter{Body: shown, Custom: f.Custom()})
	// Look only into a payload that redaction has left as it was.
	if payload != nil && bytes.Equal(payload, dlqformat.EncodedPayload(dlqformat.DeadLetter{Body: text, Custom: f.Custom()})) {
		_, _, values = r.Message(&broker.Message{Body: payload, Formats: f})
	}
	return values
}

// redactXML masks the elements that the rules hide. It returns nothing if text is not valid XML, or if the name of a
// hidden field also occurs outside those elements, such as in an attribute.
func (r Rules) redactXML(text []byte) (shown []byte, hidden, values []string) {
	var path []string
	var outside []byte // like shown, but without the masked elements, whose tags have the hidden names
	var copied int64   // shown and outside cover text up to this offset
	d := content.XMLDecoder(text)
	if d == nil {
		return nil, nil, nil
	}
	for {
		start := d.InputOffset()
		token, err := d.Token()
		switch t := token.(type) {
		case nil: // the end of the text, or an error
			if !errors.Is(err, io.EOF) || r.mayContainField(append(outside, text[copied:]...)) {
				return nil, nil, nil
			}
			slices.Sort(hidden)
			return append(shown, text[copied:]...), slices.Compact(hidden), values
		case xml.EndElement:
			path = path[:len(path)-1]
		case xml.StartElement:
			path = append(path, strings.ToLower(t.Name.Local))
			if rule := r.matchingRule(path); rule != "" {
				if err := d.Skip(); err != nil {
					return nil, nil, nil
				}
				outside = append(outside, text[copied:start]...)
				shown = fmt.Appendf(shown, "%s<%s>%s</%[2]s>", text[copied:start], t.Name.Local, Mask)
				copied = d.InputOffset()
				path = path[:len(path)-1] // Skip has read the end tag
				hidden = append(hidden, rule)
				values = append(values, string(text[start:copied]))
			}
		}
	}
}
