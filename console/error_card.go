package console

import (
	"bytes"
	"cmp"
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

const (
	cardFrames     = 5
	cardErrorLines = 6
	cardBodyBytes  = 2000
	cardShared     = 3
	cardSample     = 30
)

// errorSample shows one failed message of a group, and what the others share with it. Only operators get payloads.
type errorSample struct {
	Frames []fingerprint.Frame
	Error  string // its beginning, if it has no frames
	Body   string
	Common *columns.Common
	Lead   *columns.Lead // of a group without an error
	Number int64         // of the message in the store, or 0
}

// Shared returns the first values that all compared messages have. A key that is the queue's name says nothing.
func (s errorSample) Shared(queue string) []columns.Field {
	if s.Common == nil {
		return nil
	}
	shared := slices.DeleteFunc(slices.Clone(s.Common.Shared), func(f columns.Field) bool { return f.Name == "key" && f.Values[0].Value == queue })
	return shared[:min(len(shared), cardShared)]
}

// LeadBeside returns the lead, unless [errorSample.Shared] has its field already.
func (s errorSample) LeadBeside(queue string) *columns.Lead {
	if s.Lead == nil || slices.ContainsFunc(s.Shared(queue), func(f columns.Field) bool { return f.Name == s.Lead.Field() }) {
		return nil
	}
	return s.Lead
}

func (s *errorSample) setError(text string) {
	s.Frames = fingerprint.OwnFrames(text, cardFrames)
	if len(s.Frames) == 0 && !strings.HasPrefix(text, fingerprint.Unexplained) {
		s.Error = short(cardBodyBytes, fingerprint.Excerpt(text, cardErrorLines))
	}
}

// Under returns the sample for a place below a title, which its error should not repeat.
func (s errorSample) Under(title string) errorSample {
	if fingerprint.ShortTitle(s.Error) == fingerprint.ShortTitle(title) {
		s.Error = ""
	}
	return s
}

// setBody leaves the line breaks of JSON to the browser, so that a small box shows many fields.
func (s *errorSample) setBody(text string) {
	var compact bytes.Buffer
	if json.Compact(&compact, []byte(text)) == nil {
		text = jsonToken.ReplaceAllStringFunc(compact.String(), spaceAfterSeparator)
	}
	s.Body = short(cardBodyBytes, text)
}

// jsonToken also matches strings, so that it passes over the separators in them.
var jsonToken = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|[,:]`)

func spaceAfterSeparator(token string) string {
	if len(token) == 1 {
		return token + " "
	}
	return token
}

// sampleOf prefers a stored message, since that has a page. f selects the group's messages.
func (rc *requestContext) sampleOf(g *advisedGroup, f failures.Filter, status *failures.Status) (s errorSample, err error) {
	rows := s.fillFromHeld(rc, g)
	if !g.IsOnlyHeld() {
		err = s.fillFromStore(rc, f, status, rows)
	}
	s.Common = columns.Compare(rows, int64(len(rows)) < g.Count)
	s.Lead = columns.FindLead(g.Title, rows, g.Count)
	return s, err
}

// fillFromHeld returns the fields of held messages under negative numbers, which no stored message has.
func (s *errorSample) fillFromHeld(rc *requestContext, g *advisedGroup) map[int64]columns.Row {
	rows := map[int64]columns.Row{}
	for _, e := range g.heldExamples {
		s.setError(e.Error)
		if !rc.canOperate(e.Source.Broker, e.Source.Queue) {
			continue
		}
		s.setBody(e.Body)
		for _, row := range e.Fields {
			rows[int64(-1-len(rows))] = row
		}
	}
	return rows
}

func (s *errorSample) fillFromStore(rc *requestContext, f failures.Filter, status *failures.Status, rows map[int64]columns.Row) error {
	newest, err := rc.scopedStore.Messages.List(rc.ctx, f, failures.Paging{Size: cardSample})
	if err == nil && rc.user.Role() >= Operator {
		var stored map[int64]columns.Row
		stored, err = rc.storeFor(Operator).Messages.Fields(rc.ctx, newest.Items)
		maps.Copy(rows, stored)
	}
	if err == nil {
		err = s.fillFromNewest(rc, newest.Items, status)
	}
	if errors.Is(err, failures.ErrNotFound) { // a replay on a temporary copy has just removed it
		return nil
	}
	return err
}

// fillFromNewest skips large messages, because the page is fetched again and again.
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
		s.setBody(payloadOf(m, false).Body)
	}
	return s
}

// errorCard is one error of a queue.
type errorCard struct {
	advisedGroup
	Filter failures.Filter
	Sample *errorSample // nil for a short card
}

// IsUrgent is false for an error that is old, muted or resolved.
func (c errorCard) IsUrgent() bool { return c.urgency() >= urgencyRecurring }

// sortByUrgency puts the largest first among equals.
func sortByUrgency(groups []advisedGroup) {
	slices.SortStableFunc(groups, func(a, b advisedGroup) int { return cmp.Or(b.urgency()-a.urgency(), cmp.Compare(b.Count, a.Count)) })
}
