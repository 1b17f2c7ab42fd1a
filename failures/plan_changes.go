package failures

import (
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/operations/patch"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// This section applies [Request].Changes, such as "set body.currency=EUR", to each message of a replay, and shows their
// effect in the preview.

func (r *Request) edits() bool { return r.Edit != nil || len(r.Changes) > 0 }

// parsedChanges parses Changes, for showing or comparing them. It returns an empty patch if [Store.Erase] has made them
// unreadable. Sending must fail in that case, so it uses [actionBuilder].changes instead.
func (r *Request) parsedChanges() patch.Patch {
	changes, _ := patch.Parse(r.Changes)
	return changes
}

// needsChanges reports whether the plan must apply its Changes to m. A plan that keeps trying sends its own failed
// copies again, and those have the changes already.
func (p *planRecord) needsChanges(m *broker.Stored) bool {
	return len(p.Changes) > 0 && !p.hasSent(m)
}

// hasSent reports whether m is a copy that this plan has sent, according to its replay id.
func (p *planRecord) hasSent(m *broker.Stored) bool {
	id, _ := parseReplayID(triage.ReplayID(m))
	return id.plan == p.ID && id.secret == p.Secret
}

// withChanges returns what the plan sends for m, or why its changes do not fit.
func (b *actionBuilder) withChanges(m *broker.Stored) (_ *broker.Stored, refusal string) {
	if !b.needsChanges(m) {
		return m, ""
	}
	edited, err := b.changes.Apply(m, b.hideRules)
	if err != nil {
		return nil, queues.UnfitChange.Refusef("%v", err)
	}
	return edited, ""
}

// changeResult is what the changes do to one message.
type changeResult struct {
	refusal string // why they do not fit, or ""
	growth  int    // of its body, in bytes; may be negative
}

// tryChanges applies the changes to a batch for the preview, and keeps the results in pb.changeResults. It runs outside
// a transaction, so that no lock is held while the bodies are decoded.
func (pb *planBuilder) tryChanges(parsed []*parsedMessage) {
	if len(pb.Changes) == 0 {
		return
	}
	pb.changeResults = make(map[int64]changeResult, len(parsed))
	for _, m := range parsed {
		edited, refusal := pb.withChanges(m.unedited().Stored)
		result := changeResult{refusal: refusal}
		if refusal == "" {
			result.growth = len(edited.Message.Body) - len(m.Message.Body)
		}
		pb.changeResults[m.seq] = result
	}
}

// SampleDiff shows what [Request].Changes do to the first few messages of a plan, without hidden values. Removed and
// added lines begin with - and +. It is empty for somebody who may not read their bodies.
func (ps Plans) SampleDiff(ctx context.Context, id int64) (lines []string, err error) {
	err = ps.db.read(ctx, "comparing a plan's messages", func(t *tx) error {
		p, err := findPlanInScope(t, id)
		if err == nil {
			lines = p.diffOf(t, p.itemsAfter(t, 0, Samples))
		}
		return err
	})
	return lines, err
}

// diffOf is [Plans.SampleDiff] for these items.
func (p *planRecord) diffOf(t *tx, items []planItem) (lines []string) {
	if len(p.Changes) == 0 || !t.bodies.hasPlan(t, p) {
		return nil
	}
	rules := loadPolicy(t).Hide.rules()
	for _, it := range items {
		for _, m := range (&actionBuilder{planRecord: p}).loadPlanned(t, []int64{it.seq}) {
			if !p.needsChanges(m.Stored) {
				continue
			}
			// The diff would show the original, which may have failed in a queue that the caller may not see.
			if m.original != nil && len(seqsInScope(t, []int64{m.original.seq})) == 0 {
				continue
			}
			lines = append(lines, fmt.Sprintf("message %d:", m.seq))
			lines = append(lines, p.parsedChanges().Diff(m.unedited().Stored, rules)...)
		}
	}
	return lines
}
