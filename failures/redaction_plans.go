package failures

import (
	"maps"
	"regexp"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/operations/patch"
)

// A plan records the error with which a replayed copy has failed, in the note of its [Item]. That error may quote
// values that the policy hides ([Hiding]). This section masks them.

// maskItems masks the notes of a plan's items for display.
func maskItems(t *tx, items []Item) {
	byPlan := map[int64]map[int64]string{}
	for i, item := range items {
		items[i].Note = textfmt.WithoutCredentials(item.Note) // an older release has left them in
		// With another mark, the note explains that mark.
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

// maskNotes masks the errors with which the copies of a plan have failed, in place. notes has them by the message's
// number. An error quotes the copy that was sent, so it may also have hidden values of the plan's edit, or of the
// original from which the plan has started.
func maskNotes(t *tx, plan int64, notes map[int64]string) {
	if len(notes) == 0 {
		return
	}
	hide := loadPolicy(t).Hide
	var edits []*broker.Message
	var encodedHeaders, body []byte
	t.Each(`SELECT envelope, body FROM {edits} WHERE plan_id = $1`, sqlArgs{plan}, sqlArgs{&encodedHeaders, &body}, func() {
		edits = append(edits, decodeEnvelope(encodedHeaders, body).Message)
	})
	var changes patch.Patch
	originals := map[int64]*storedMessage{}
	if p, err := findPlan(t, plan); err == nil {
		changes = p.parsedChanges()
		originals = (&actionBuilder{planRecord: p}).loadOriginals(t, slices.Sorted(maps.Keys(notes)))
	}
	withoutMessage := maps.Clone(notes) // in the end, those whose messages were removed
	for m := range eachMessage(t, slices.Sorted(maps.Keys(notes))) {
		if original := originals[m.seq]; original != nil { // the error quotes what was sent
			m.Stored = original.Stored
		}
		for _, edit := range edits {
			edit.Broker = m.Message.Broker // it selects the schema registry for decoding
		}
		versions := edits // the edited forms of the message: written out, or made by the plan's changes
		if changed, err := changes.Apply(m.Stored, redact.Rules{}); err == nil && len(changes) > 0 {
			versions = []*broker.Message{changed.Message}
		}
		notes[m.seq] = masked.Of(hide.rules(), m.Stored, versions...).Mask(notes[m.seq])
		delete(withoutMessage, m.seq)
	}
	if hide.hasRules() {
		for seq := range withoutMessage { // without the message, any word may be a hidden one
			notes[seq] = redact.Mask
		}
	}
}

// mayHaveUnmaskedNotes reports whether a plan may be older than the rules for hiding. The errors that it has recorded
// are then masked when they are read, because the audit log, which has some of them, cannot be rewritten.
func (t *tx) mayHaveUnmaskedNotes(plan int64) bool {
	return plan <= t.Counters[counterUnmaskedPlans]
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
