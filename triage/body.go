package triage

import (
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/content"
)

// matchBody also tries the body as it was sent, in which the payload of an envelope is a text.
func matchBody(fields []Condition, m *broker.Message) bool {
	body := content.Decode(m)
	return matchAll(fields, body.Tree()) || body.Form() != "" && matchAll(fields, decodeJSONBody(m.Body))
}

func (e *Entry) setDecoded(m *broker.Message, show Detail) {
	if body := content.Decode(m); body.Form() != "" && utf8.Valid(body.Text) {
		e.DecodedFrom, e.Decoded = body.Form(), string(body.Text)
		if show.Bytes > 0 && len(e.Decoded) > show.Bytes {
			e.Decoded, e.DecodedCut = broker.CutText(e.Decoded, show.Bytes), true
		}
	}
}
