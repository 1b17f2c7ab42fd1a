package failures

import (
	"maps"
	"regexp"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/operations/patch"
)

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
	if p, err := findPlan(t, plan); err == nil {
		changes = p.parsedChanges()
	}
	left := maps.Clone(notes)
	for m := range eachMessage(t, slices.Sorted(maps.Keys(notes))) {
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
	for _, i := range items {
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
		return text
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
