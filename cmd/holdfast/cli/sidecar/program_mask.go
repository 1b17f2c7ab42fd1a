package sidecar

import (
	"bytes"
	"encoding/json"

	"github.com/holdfast-mq/holdfast/internal/consumer/errortext"
)

// maskRequest asks the sidecar to mask the credentials in a text that a program wants to log. The program does not do
// that itself, so that Go, Python and Node share one set of rules.
type maskRequest struct {
	Mask    string          `json:"mask"` // the id of this request
	Text    string          `json:"text"`
	Data    json.RawMessage `json:"data"`    // any value whose strings need masking, such as a report for Sentry
	Headers map[string]any  `json:"headers"` // those of the failed message; the text may quote credentials from them
	OwnLog  bool            `json:"own_log"` // the program has a log of its own for failures
}

type maskAnswer struct {
	ID    string `json:"masked"`
	Text  string `json:"text"`
	Data  any    `json:"data,omitempty"`
	Shown bool   `json:"shown,omitempty"` // the sidecar's log shows this failure to a person, so the program prints nothing
}

func (r *maskRequest) answer() maskAnswer {
	credentials := errortext.CredentialsOf(r.Headers)
	answer := maskAnswer{ID: r.Mask, Text: credentials.Mask(r.Text)}
	decoder := json.NewDecoder(bytes.NewReader(r.Data))
	decoder.UseNumber()
	var data any
	if decoder.Decode(&data) == nil {
		answer.Data = credentials.MaskJSON(data)
	}
	return answer
}

func (p *Program) sendMaskedText(r *maskRequest) {
	answer := r.answer()
	if p.cfg.ShowsFailure != nil && r.Data == nil {
		answer.Shown = p.cfg.ShowsFailure(r.OwnLog)
	}
	p.send(answer)
}

// AnswerMask serves a program that has started the sidecar only to mask one text. Such a program sends a maskRequest as
// its first line, in place of its settings. For any other first line, AnswerMask does nothing.
func (p *Program) AnswerMask(firstLine []byte) (answered bool) {
	in := parseProgramInput(firstLine)
	if in.Mask == "" {
		return false
	}
	_ = json.NewEncoder(p.output).Encode(in.answer()) // without an answer, the program leaves the text out
	return true
}
