package triage

import (
	"cmp"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

// matchBody also tries the body as it was sent, in which the payload of an envelope is a text.
func matchBody(fields []Condition, m *broker.Message) (filter.Result, error) {
	body := content.Decode(m)
	tree, doubt := body.Tree()
	if matchAll(fields, tree) {
		return filter.Yes, nil
	}
	for _, c := range fields {
		tree.At(c.Path, func(v *content.Value) {
			if v.Kind == content.Unreadable {
				doubt = cmp.Or(doubt, content.ErrField)
			}
		})
	}
	if body.Form() != "" {
		if sent, _ := (content.Body{Text: content.WithoutBOM(m.Body)}).Tree(); matchAll(fields, sent) {
			return filter.Yes, nil
		}
	}
	if doubt != nil {
		return filter.Unknown, doubt
	}
	return filter.No, nil
}

func (e *Entry) setDecoded(m *broker.Message, show Detail) {
	body := content.Decode(m)
	if err := body.Unread(); err != nil {
		e.NotDecoded = err.Error()
	}
	if body.Form() != "" && utf8.Valid(body.Text) {
		e.DecodedFrom = body.Form()
		e.Decoded = string(body.Text)
		if show.Bytes > 0 && len(e.Decoded) > show.Bytes {
			e.Decoded = broker.CutText(e.Decoded, show.Bytes)
			e.DecodedCut = true
		}
	}
}
