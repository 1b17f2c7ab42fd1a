package storesession

import (
	"bytes"
	"context"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/triage"
)

// A command must not print credentials, nor the fields and headers that the configuration hides. A console masks what
// its rules hide before it sends a message. A database returns messages whole, so the command masks them itself.

// Hide masks, in place, the values of m that the command must not print. m has the message twice: Stored is the
// broker's form, and Entry is its description for the output. detail says how much Entry includes.
func (s *Session) Hide(m *storebackend.Message, detail triage.Detail) {
	if s.Remote() {
		s.hideCredentials(m)
		return
	}
	hiding := s.Hiding()
	m.Entry = hiding.Entry(m.Stored, detail)
	m.Error = hiding.Text(m.Stored, m.Error)
	if !s.JSON() { // JSON output leaves Stored out
		m.Stored = hiding.Stored(m.Stored)
	}
}

// Body returns what --body writes for m, whose Stored must not be nil.
func (s *Session) Body(m *storebackend.Message) []byte {
	if s.Remote() {
		return m.Stored.Message.Body
	}
	return s.Hiding().ForBody(m.Stored).Message.Body
}

// MaskedFields returns the fields of the listed messages by number, masked as their bodies would be. A console applies
// its rules, and the person's role. A database does not know the rules of HOLDFAST_CONFIG, so its messages are opened
// one by one. The row of a message that is too large is nil.
func (s *Session) MaskedFields(ctx context.Context, listed []failures.Summary) (map[int64]columns.Row, error) {
	if s.Remote() {
		return s.Messages.Fields(ctx, listed)
	}
	rows := map[int64]columns.Row{}
	for _, summary := range listed {
		if summary.Size > columns.MaxBody {
			rows[summary.Number] = nil
			continue
		}
		const entryBodyBytes = 1 // the fields come from m.Stored, which is whole; 0 would mean all
		m, err := s.Messages.Open(ctx, summary.Number, entryBodyBytes)
		if err != nil {
			return nil, err
		}
		rows[summary.Number] = s.Hiding().Columns(m.Stored, &m.Entry)
	}
	return rows, nil
}

// hideCredentials masks the credentials in a message from a console, for text output. The console has applied its
// configured rules, but sends credentials in the clear, because JSON output and edits need the whole message.
func (s *Session) hideCredentials(m *storebackend.Message) {
	if m.Stored == nil || s.JSON() {
		return
	}
	view := masked.Of(redact.Rules{}, m.Stored) // without rules, a view still hides credentials
	shown := view.Stored()
	m.Entry = view.Entry(m.Entry)
	if body := shown.Message.Body; !bytes.Equal(body, m.Stored.Message.Body) { // the body had credentials
		m.Entry.Body = body
		m.Entry.BodyText = string(body)
	}
	m.Entry.Decoded = textfmt.WithoutURLPasswords(m.Entry.Decoded)
	m.Stored = shown
}
