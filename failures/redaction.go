package failures

import (
	"iter"
	"maps"
	"regexp"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/operations/patch"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/triage"
)

// Hiding lists the sensitive values to redact. No search finds them, and the console does not show them. The store
// keeps them, and a replay sends them. Headers with credentials, such as Authorization, are always hidden. Case does
// not matter.
type Hiding struct {
	Headers []string `json:"headers,omitempty"`
	// Fields are paths in decoded bodies, such as card or customer.email. They match at any depth, and in all items of a list.
	// With Fields, a body is hidden entirely if it cannot be decoded, or is plain text with one of the names.
	Fields []string `json:"fields,omitempty"`
}

func (h Hiding) rules() redact.Rules { return redact.New(h.Headers, h.Fields) }

func (h Hiding) hasRules() bool { return len(h.Headers)+len(h.Fields) > 0 }

func (h Hiding) equal(other Hiding) bool {
	return slices.Equal(h.Headers, other.Headers) && slices.Equal(h.Fields, other.Fields)
}

// Apply returns a copy of m without its sensitive values, and the names of those. Its errors lose them too.
// A body that had some is returned decoded.
func (h Hiding) Apply(m *broker.Stored) (shown *broker.Stored, hidden []string) {
	view := masked.ByRules(h.rules(), m)
	return view.Stored(), view.Hidden()
}

// Same reports whether two messages have the same hidden values.
func (h Hiding) Same(a, b *broker.Message) bool {
	rules := h.rules()
	headers := func(m *broker.Message) map[string]string {
		texts := map[string]string{}
		for name, value := range m.Headers {
			if text := triage.Text(value); rules.Header(name, value, text) {
				texts[name] = text
			}
		}
		return texts
	}
	_, _, inA := rules.Message(a)
	_, _, inB := rules.Message(b)
	return slices.Equal(inA, inB) && maps.Equal(headers(a), headers(b))
}

// maskNotes masks the errors with which the copies of a plan have failed. notes has them by the message's number.
func maskNotes(t *tx, plan int64, notes map[int64]string) {
	if len(notes) == 0 {
		return
	}
	hide := loadPolicy(t).Hide
	var edits []*broker.Message
	var head, body []byte
	t.Each(`SELECT envelope, body FROM {edits} WHERE plan_id = $1`, sqlArgs{plan}, sqlArgs{&head, &body}, func() {
		edits = append(edits, decodeEnvelope(head, body).Message)
	})
	var changes patch.Patch
	originals := map[int64]*storedMessage{}
	if p, err := findPlan(t, plan); err == nil {
		changes = p.parsedChanges()
		originals = (&actionBuilder{planRecord: p}).loadOriginals(t, slices.Sorted(maps.Keys(notes)))
	}
	left := maps.Clone(notes)
	for m := range eachMessage(t, slices.Sorted(maps.Keys(notes))) {
		if original := originals[m.seq]; original != nil { // the error quotes what was sent
			m.Stored = original.Stored
		}
		for _, edit := range edits {
			edit.Broker = m.Message.Broker
		}
		versions := edits
		if changed, err := changes.Apply(m.Stored, redact.Rules{}); err == nil && len(changes) > 0 {
			versions = []*broker.Message{changed.Message}
		}
		notes[m.seq] = masked.Of(hide.rules(), m.Stored, versions...).Mask(notes[m.seq])
		delete(left, m.seq)
	}
	if hide.hasRules() {
		for seq := range left { // nothing says any more which words were hidden
			notes[seq] = redact.Mask
		}
	}
}

// mayHaveUnmaskedNotes is true for a plan that is older than the rules. The audit log cannot be rewritten, so its
// errors are masked on reading.
func (t *tx) mayHaveUnmaskedNotes(plan int64) bool {
	return plan <= t.Counters[counterUnmaskedPlans] || t.indexedByOlderRelease()
}

func maskItems(t *tx, items []Item) {
	byPlan := map[int64]map[int64]string{}
	for at, i := range items {
		items[at].Note = textfmt.WithoutCredentials(i.Note) // an older release has left them in
		if oneOf(i.Mark, "", Repeated) && !oneOf(i.Note, "", sentBeforeNote) && t.mayHaveUnmaskedNotes(i.Plan) {
			if byPlan[i.Plan] == nil {
				byPlan[i.Plan] = map[int64]string{}
			}
			byPlan[i.Plan][i.Number] = i.Note
		}
	}
	for plan, notes := range byPlan {
		maskNotes(t, plan, notes)
	}
	for at, i := range items {
		if note, found := byPlan[i.Plan][i.Number]; found {
			items[at].Note = note
		}
	}
}

// maskTrialError finds the message by the item that has the same text.
func maskTrialError(t *tx, plan int64, text string) string {
	if text == "" || !t.mayHaveUnmaskedNotes(plan) {
		return textfmt.WithoutCredentials(text)
	}
	seq := queryValue[int64](t, `SELECT seq FROM {items} WHERE plan_id = $1 AND note = $2 LIMIT 1`, plan, text)
	notes := map[int64]string{seq: text}
	maskNotes(t, plan, notes)
	return notes[seq]
}

// stopReason is what every release has written when a trial fails.
var stopReason = regexp.MustCompile(`^\d+ of \d+ failed again[a-z ]*: `)

func maskStopReason(t *tx, plan int64, text string) string {
	start := stopReason.FindString(text)
	if start == "" {
		return text
	}
	return start + maskTrialError(t, plan, text[len(start):])
}

// maskedError is what a batch keeps of a [masked.Message], whose decoded body may be large.
type maskedError struct {
	line      string
	quoted    redact.Words
	hasHidden bool // the message has hidden values, quoted or not
}

// mask returns the message as searches see it, and sets r.masked.
func (r *parsedMessage) mask(rules redact.Rules) *masked.Message {
	shown := masked.ByRules(rules, r.Stored)
	masker := shown.ErrorMasker()
	r.masked = maskedError{line: sanitize(masker.Mask(r.reading.Line()), maxLine), quoted: masker.Quoted(r.errorText)}
	r.masked.hasHidden = !shown.Empty() || len(r.masked.quoted) > 0
	return shown
}

// asShown reads the message again if it has hidden values, because any of its details may come from a hidden header.
func (r *parsedMessage) asShown(shown *masked.Message) *parsedMessage {
	if len(shown.Hidden()) == 0 {
		return r
	}
	seen := *r
	seen.Stored = shown.Stored()
	seen.Message.Body = r.Message.Body // a wrapper is recognised by it
	seen.entry = triage.NewEntry(seen.Stored, triage.Detail{NoGroup: true})
	texts := shown.Entry(r.entry)
	seen.entry.Error = texts.Error
	seen.entry.Cause = texts.Cause
	seen.entry.FirstError = texts.FirstError
	seen.errorText = shown.Mask(r.errorText)
	if r.libraryID != "" {
		seen.libraryID = triage.LibraryID(seen.Stored)
	}
	return &seen
}

// eachMessage loads a batch at a time.
func eachMessage(t *tx, seqs []int64) iter.Seq[storedMessage] {
	return func(yield func(storedMessage) bool) {
		for rest := seqs; len(rest) > 0; {
			var some []storedMessage
			some, rest = loadBatch(t, rest)
			for _, m := range some {
				if !yield(m) {
					return
				}
			}
		}
	}
}

// summaries returns those of the messages that are in a matching bucket, newest first.
func (s *messageSearch) summaries(t *tx, seqs []int64) []Summary {
	all := s.storedSummaries(t, seqs)
	for i := range all {
		all[i].Error = textfmt.WithoutCredentials(all[i].Error) // an older release has left them in
	}
	if len(all) == 0 || !t.mayBeUnmasked() {
		return all
	}
	rules := loadPolicy(t).Hide.rules()
	lines := map[int64]string{}
	for m := range eachMessage(t, seqs) {
		if shown := masked.Of(rules, m.Stored); !shown.Empty() {
			lines[m.seq] = sanitize(shown.Line(failureToGroup(m.Stored)), maxLine)
		}
	}
	for i := range all {
		if line, found := lines[all[i].Number]; found {
			all[i].Error = line
		}
	}
	return all
}

// distrustIndex has each word that the index finds checked in the message.
func (q *parsedFilter) distrustIndex() {
	for _, part := range q.root.Children {
		if part.Kind == filter.Words && !slices.Contains(q.scanned, part) {
			q.scanned = append(q.scanned, part)
		}
	}
}
