package redact

import (
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/content"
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
	if body.Text, hidden, values = r.redactBody(text); slices.Contains(hidden, WholeBody) {
		if shown, names, elements := r.redactXML(text); len(names) > 0 {
			body.Text, hidden, values = shown, names, elements
		}
	}
	return body, hidden, values
}

// HiddenTexts returns each single value that [Rules.Message] hides in the body, in all forms in which a program may print it.
func (r Rules) HiddenTexts(m *broker.Message) (texts []string) {
	body, hidden, values := r.Message(m)
	if body.BinaryTree() != nil && len(hidden) > 0 {
		for _, v := range r.redactTree(content.Decode(m).BinaryTree()).values {
			texts = append(texts, v.Texts()...)
		}
		return texts
	}
	for _, value := range values {
		tree, err := content.Body{Text: []byte(value)}.Tree()
		if tree == nil || err != nil {
			texts = append(texts, value)
		}
		texts = append(texts, tree.Texts()...)
	}
	return texts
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
				kept, shown = append(kept, text[copied:start]...), fmt.Appendf(shown, "%s<%s>%s</%[2]s>", text[copied:start], t.Name.Local, Mask)
				copied, path = d.InputOffset(), path[:len(path)-1]
				hidden, values = append(hidden, rule), append(values, string(text[start:copied]))
			}
		}
	}
	return nil, nil, nil
}
