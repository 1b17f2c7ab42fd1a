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

// The policy may hide fields and headers ([Hiding]). Errors often quote a message, so its hidden values must be masked
// there too. Lists show stored copies of errors, which were masked when they were written. Those that are older than a
// rule are masked again when they are read. redaction_groups.go does the same for groups, and redaction_plans.go for
// the errors that plans have recorded.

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

// Apply returns a copy of m without its hidden values, and the names of the fields and headers that had them. The
// values are also masked in its errors. If the body had some, the copy has the decoded body.
func (h Hiding) Apply(m *broker.Stored) (shown *broker.Stored, hidden []string) {
	view := masked.ByRules(h.rules(), m)
	return view.Stored(), view.Hidden()
}

// Same reports whether two messages have the same hidden values.
func (h Hiding) Same(a, b *broker.Message) bool {
	rules := h.rules()
	hiddenHeaders := func(m *broker.Message) map[string]string {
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
	return slices.Equal(inA, inB) && maps.Equal(hiddenHeaders(a), hiddenHeaders(b))
}

// maskNotes masks the errors with which the copies of a plan have failed, in place. notes has them by the message's
// number. An error quotes the copy that was sent, so it may also have hidden values of the plan's edit, or of the
// original from which the plan has started.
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
	missing := maps.Clone(notes) // in the end, those whose messages were removed
	for m := range eachMessage(t, slices.Sorted(maps.Keys(notes))) {
		if original := originals[m.seq]; original != nil { // the error quotes what was sent
			m.Stored = original.Stored
		}
		for _, edit := range edits {
			edit.Broker = m.Message.Broker
		}
		versions := edits // the edited forms of the message: written out, or made by the plan's changes
		if changed, err := changes.Apply(m.Stored, redact.Rules{}); err == nil && len(changes) > 0 {
			versions = []*broker.Message{changed.Message}
		}
		notes[m.seq] = masked.Of(hide.rules(), m.Stored, versions...).Mask(notes[m.seq])
		delete(missing, m.seq)
	}
	if hide.hasRules() {
		for seq := range missing { // without the message, any word may be a hidden one
			notes[seq] = redact.Mask
		}
	}
}

// mayHaveUnmaskedNotes reports whether a plan may be older than the rules for hiding. The errors that it has recorded
// are then masked when they are read, because the audit log, which has some of them, cannot be rewritten.
func (t *tx) mayHaveUnmaskedNotes(plan int64) bool {
	return plan <= t.Counters[counterUnmaskedPlans] || t.indexedByOlderRelease()
}

// maskItems masks the notes of a plan's items for display.
func maskItems(t *tx, items []Item) {
	byPlan := map[int64]map[int64]string{}
	for i, item := range items {
		items[i].Note = textfmt.WithoutCredentials(item.Note) // an older release has left them in
		noteIsError := oneOf(item.Mark, "", Repeated) && !oneOf(item.Note, "", sentBeforeNote)
		if noteIsError && t.mayHaveUnmaskedNotes(item.Plan) {
			if byPlan[item.Plan] == nil {
				byPlan[item.Plan] = map[int64]string{}
			}
			byPlan[item.Plan][item.Number] = item.Note
		}
	}
	for plan, notes := range byPlan {
		maskNotes(t, plan, notes)
	}
	for i, item := range items {
		if note, found := byPlan[item.Plan][item.Number]; found {
			items[i].Note = note
		}
	}
}

// maskTrialError masks the error with which a copy has failed in a plan's trial, the first few messages that it sends.
// It finds the message by the item whose note has the same text.
func maskTrialError(t *tx, plan int64, text string) string {
	if text == "" || !t.mayHaveUnmaskedNotes(plan) {
		return textfmt.WithoutCredentials(text)
	}
	seq := queryValue[int64](t, `SELECT seq FROM {items} WHERE plan_id = $1 AND note = $2 LIMIT 1`, plan, text)
	notes := map[int64]string{seq: text}
	maskNotes(t, plan, notes)
	return notes[seq]
}

// stopReason matches the start of the reason with which a plan stops after a failed trial, in every release. An error
// follows.
var stopReason = regexp.MustCompile(`^\d+ of \d+ failed again[a-z ]*: `)

func maskStopReason(t *tx, plan int64, text string) string {
	start := stopReason.FindString(text)
	if start == "" {
		return text
	}
	return start + maskTrialError(t, plan, text[len(start):])
}

// maskedError is what grouping needs of a [masked.Message]. A batch does not keep that itself, because its decoded body
// may be large.
type maskedError struct {
	line      string       // the line of the error that names the cause, masked
	quoted    redact.Words // the hidden words that the error has
	hasHidden bool         // the message has hidden values, quoted or not
}

// mask returns the message as searches see it. It also sets the field masked.
func (m *parsedMessage) mask(rules redact.Rules) *masked.Message {
	shown := masked.ByRules(rules, m.Stored)
	masker := shown.ErrorMasker()
	m.masked = maskedError{line: sanitize(masker.Mask(m.reading.Line()), maxLine), quoted: masker.Quoted(m.errorText)}
	m.masked.hasHidden = !shown.Empty() || len(m.masked.quoted) > 0
	return shown
}

// asShown returns the message with its details and errors masked. shown is its masked form. If that hides something,
// the details are read again from it, because any of them may come from a hidden header.
func (m *parsedMessage) asShown(shown *masked.Message) *parsedMessage {
	if len(shown.Hidden()) == 0 {
		return m
	}
	seen := *m
	seen.Stored = shown.Stored()
	seen.Message.Body = m.Message.Body // a library that wraps its failures is recognised by the original body
	seen.entry = triage.NewEntry(seen.Stored, triage.Detail{NoGroup: true})
	texts := shown.Entry(m.entry)
	seen.entry.Error = texts.Error
	seen.entry.Cause = texts.Cause
	seen.entry.FirstError = texts.FirstError
	seen.errorText = shown.Mask(m.errorText)
	if m.libraryID != "" {
		seen.libraryID = triage.LibraryID(seen.Stored)
	}
	return &seen
}

// eachMessage yields those of the messages that exist. It loads a batch at a time.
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

// summaries returns those of the messages that are in a matching bucket, newest first, with their errors masked. While
// the stored errors may be older than the rules for hiding, it masks them anew from the messages.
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

// distrustIndex makes a search check each word in the masked message too. It is needed while the search index may still
// have hidden values.
func (q *parsedFilter) distrustIndex() {
	for _, part := range q.root.Children {
		if part.Kind == filter.Words && !slices.Contains(q.scanned, part) {
			q.scanned = append(q.scanned, part)
		}
	}
}
