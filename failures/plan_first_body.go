package failures

import (
	"context"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/triage"
)

const maxShownBody = 4 << 10

// FirstBody is the body of the first copy that a replay would send. A preview shows it before the start.
type FirstBody struct {
	// Text is decoded, masked and cut to 4 KiB. It is empty for somebody who may not read the bodies of the plan.
	Text string `json:"text,omitempty"`

	// MayBeWrapper is true if the body looks like an error report that has the real message inside.
	MayBeWrapper bool `json:"may_be_wrapper,omitempty"`
}

// Warnings warns if the body may be a wrapper. wrappers is [Preview].Wrappers. If that is not 0, the plan has such a
// warning already, and this one is left out.
func (b FirstBody) Warnings(wrappers int64) []string {
	if !b.MayBeWrapper || wrappers > 0 {
		return nil
	}
	return []string{"the first body " + wrapperWarning}
}

// FirstBody returns the first body of a replay that has not started. It is empty for a plan that edits its messages:
// see [Plans.SampleDiff].
func (ps Plans) FirstBody(ctx context.Context, id int64) (first FirstBody, err error) {
	err = ps.db.read(ctx, "reading a plan's first message", func(t *tx) error {
		p, err := findPlanInScope(t, id)
		if err == nil && oneOf(p.Stage, Ready, Asked) {
			first = p.firstBody(t, p.itemsAfter(t, 0, 1))
		}
		return err
	})
	return first, err
}

// firstBody returns the body of the first of items. If there are none, the plan begins with a held message, whose body
// is in its record.
func (p *planRecord) firstBody(t *tx, items []planItem) (first FirstBody) {
	if p.Kind != Replay || p.edits() {
		return first
	}
	switch {
	case len(items) > 0:
		for _, m := range (&actionBuilder{planRecord: p}).loadPlanned(t, []int64{items[0].seq}) {
			sent := m.unedited().Stored
			first = FirstBody{Text: shownBody(loadPolicy(t).Hide.rules(), sent), MayBeWrapper: moves.MayBeWrapper(sent)}
		}
	case p.HeldBodyRules == t.Counters[counterHideChanges]: // it was masked by the present rules for hidden values
		first.Text = p.HeldBody
	}
	if !t.bodies.hasPlan(t, p) {
		first.Text = ""
	}
	return first
}

// shownBody returns the text of [FirstBody] for m: the body as its consumer would get it in a replay.
func shownBody(rules redact.Rules, m *broker.Stored) string {
	copied := *m
	copied.Message = triage.AsReplayed(m)
	copied.Message.Broker = m.Message.Broker // it selects the schema registry for decoding
	text := masked.Of(rules, &copied, m.Message).Body().Text
	shortened := string(text[:min(len(text), maxShownBody)])
	return strings.ToValidUTF8(strings.ReplaceAll(shortened, "\x00", "\uFFFD"), "\uFFFD")
}
