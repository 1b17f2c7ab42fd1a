package console

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
)

// A group's card shows a sample of its messages: the stack frames, a body, and the values that they share. The messages
// may be stored or held.

const (
	maxCardFrames       = 5    // stack frames of an error
	maxCardErrorLines   = 6    // of an error without frames
	maxCardTextBytes    = 2000 // of a body, or of such an error
	maxCardSharedFields = 3    // fields that all messages share
	maxComparedMessages = 30   // stored messages that are compared
)

// errorSample shows one failed message of a group, and what the others share with it. Only operators get the body and
// the values.
type errorSample struct {
	Frames []fingerprint.Frame // those of the service's own code
	Error  string              // the beginning of the error, if there are no Frames
	Body   string
	Common *columns.Common // the fields that the compared messages have in common
	Lead   *columns.Lead   // for a group without an error: a value that most messages have, as a hint at the cause
	Number int64           // of the message in the store, or 0
}

// Shared returns the first few fields that have the same value in all compared messages. It leaves out a routing key
// that only repeats the queue's name.
func (s errorSample) Shared(queue string) []columns.Field {
	if s.Common == nil {
		return nil
	}
	repeatsQueue := func(f columns.Field) bool { return f.Name == "key" && f.Values[0].Value == queue }
	shared := slices.DeleteFunc(slices.Clone(s.Common.Shared), repeatsQueue)
	return shared[:min(len(shared), maxCardSharedFields)]
}

// LeadUnlessShared returns Lead, unless [errorSample.Shared] already shows its field.
func (s errorSample) LeadUnlessShared(queue string) *columns.Lead {
	if s.Lead == nil || slices.ContainsFunc(s.Shared(queue), func(f columns.Field) bool { return f.Name == s.Lead.Field() }) {
		return nil
	}
	return s.Lead
}

// setError takes the stack frames from an error's text, or else its first lines. A message without an error has a
// placeholder as its text, which is not shown.
func (s *errorSample) setError(text string) {
	s.Frames = fingerprint.OwnFrames(text, maxCardFrames)
	if len(s.Frames) == 0 && !strings.HasPrefix(text, fingerprint.Unexplained) {
		s.Error = truncate(maxCardTextBytes, fingerprint.Excerpt(text, maxCardErrorLines))
	}
}

// WithoutRepeating returns the sample to show below a title. It drops Error if that would only repeat the title.
func (s errorSample) WithoutRepeating(title string) errorSample {
	if fingerprint.ShortTitle(s.Error) == fingerprint.ShortTitle(title) {
		s.Error = ""
	}
	return s
}

// setBody puts JSON on one line, with a space after each comma and colon. The browser can then wrap it, and a small box
// shows many fields.
func (s *errorSample) setBody(text string) {
	var compact bytes.Buffer
	if json.Compact(&compact, []byte(text)) == nil {
		text = jsonToken.ReplaceAllStringFunc(compact.String(), spaceAfterSeparator)
	}
	s.Body = truncate(maxCardTextBytes, text)
}

// jsonToken matches a comma, a colon, or a whole string, so that the commas and colons within strings are skipped.
var jsonToken = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|[,:]`)

func spaceAfterSeparator(token string) string {
	if len(token) == 1 { // a string has at least its two quotes
		return token + " "
	}
	return token
}

// sampleOf makes the sample for a group's card. f selects the group's messages. It compares held and stored messages,
// but shows a stored one if it can, because the card can link to that one's page.
func (rc *requestContext) sampleOf(g *advisedGroup, f failures.Filter, status *failures.Status) (s errorSample, err error) {
	rows := s.fillFromHeld(rc, g)
	if !g.IsOnlyHeld() {
		err = s.fillFromStore(rc, f, status, rows)
	}
	hasMore := int64(len(rows)) < g.Count
	s.Common = columns.Compare(rows, hasMore)
	s.Lead = columns.FindLead(g.Title, rows, g.Count)
	return s, err
}

// fillFromHeld shows a held message of the group: each example replaces the one before. It returns the fields of all
// examples that the user may see, for the comparison. The key of a row is usually a stored message's number. Held
// messages have none, so they get negative keys.
func (s *errorSample) fillFromHeld(rc *requestContext, g *advisedGroup) map[int64]columns.Row {
	rows := map[int64]columns.Row{}
	for _, example := range g.heldExamples {
		s.setError(example.Error)
		if !rc.canOperate(example.Source.Broker, example.Source.Queue) {
			continue
		}
		s.setBody(example.Body)
		for _, row := range example.Fields {
			rows[int64(-1-len(rows))] = row
		}
	}
	return rows
}

// fillFromStore replaces s with one of the newest stored messages, and adds the fields of all of those to rows.
func (s *errorSample) fillFromStore(rc *requestContext, f failures.Filter, status *failures.Status, rows map[int64]columns.Row) error {
	newest, err := rc.scopedStore.Messages.List(rc.ctx, f, failures.Paging{Size: maxComparedMessages})
	if err == nil && rc.user.Role() >= Operator {
		var stored map[int64]columns.Row
		stored, err = rc.storeFor(Operator).Messages.Fields(rc.ctx, newest.Items)
		maps.Copy(rows, stored)
	}
	if err == nil {
		err = s.fillFromNewest(rc, newest.Items, status)
	}
	// If the store is a temporary copy, a replay may just have removed the messages.
	if errors.Is(err, failures.ErrNotFound) {
		return nil
	}
	return err
}

// fillFromNewest replaces s with the first of these messages that is not large. An open page is fetched again and
// again, and would load a large one each time.
func (s *errorSample) fillFromNewest(rc *requestContext, newest []failures.Summary, status *failures.Status) error {
	i := slices.IndexFunc(newest, func(m failures.Summary) bool { return m.Size <= failures.MaxEdit })
	if i < 0 {
		return nil
	}
	m, err := rc.loadMessage(newest[i].Number, status)
	if err == nil {
		*s = rc.sampleOfMessage(&m)
	}
	return err
}

func (rc *requestContext) sampleOfMessage(m *loadedMessage) errorSample {
	s := errorSample{Number: m.Number}
	s.setError(m.failure)
	if rc.canOperate(m.Broker, m.Queue) {
		const raw = false
		s.setBody(payloadOf(m, raw).Body)
	}
	return s
}

// errorCard is the card of one group on a queue's page.
type errorCard struct {
	advisedGroup
	Filter failures.Filter // selects the group's failed messages in this queue
	Sample *errorSample    // nil after the first maxFullCards
}

// IsUrgent is false for an error that is old, muted or resolved.
func (c errorCard) IsUrgent() bool { return c.urgency() >= urgencyRecurring }
