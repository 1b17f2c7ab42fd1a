package failures

import (
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/operations/patch"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

func (r *Request) edits() bool { return r.Edit != nil || len(r.Changes) > 0 }

// parsedChanges is for display. It is empty if an erasure has made them unreadable.
func (r *Request) parsedChanges() patch.Patch {
	changes, _ := patch.Parse(r.Changes)
	return changes
}

// needsChanges is false for a copy that this plan has changed already, and that has failed again.
func (p *planRecord) needsChanges(m *broker.Stored) bool {
	return len(p.Changes) > 0 && !p.hasSent(m)
}

func (p *planRecord) hasSent(m *broker.Stored) bool {
	id, _ := parseReplayID(triage.ReplayID(m))
	return id.plan == p.ID && id.secret == p.Secret
}

// changed returns what the plan sends for m, or why its changes do not fit.
func (b *actionBuilder) changed(m *broker.Stored) (_ *broker.Stored, refusal string) {
	if !b.needsChanges(m) {
		return m, ""
	}
	edited, err := b.changes.Apply(m, b.hidden)
	if err != nil {
		return nil, queues.UnfitChange.Refusef("%v", err)
	}
	return edited, ""
}

// changeResult is what the changes do to one message.
type changeResult struct {
	refusal string
	growth  int // of its body
}

// tryChanges needs no transaction, so that decoding holds no lock.
func (pb *planBuilder) tryChanges(parsed []*parsedMessage) {
	if len(pb.Changes) == 0 {
		return
	}
	pb.tried = make(map[int64]changeResult, len(parsed))
	for _, r := range parsed {
		edited, refusal := pb.changed(r.unedited().Stored)
		result := changeResult{refusal: refusal}
		if refusal == "" {
			result.growth = len(edited.Message.Body) - len(r.Message.Body)
		}
		pb.tried[r.seq] = result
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

func (p *planRecord) diffOf(t *tx, items []planItem) (lines []string) {
	if len(p.Changes) == 0 || !t.bodies.hasPlan(t, p) {
		return nil
	}
	rules := loadPolicy(t).Hide.rules()
	for _, it := range items {
		for _, m := range (&actionBuilder{planRecord: p}).loadPlanned(t, []int64{it.seq}) {
			if p.needsChanges(m.Stored) && (m.original == nil || len(seqsInScope(t, []int64{m.original.seq})) > 0) {
				lines = append(lines, fmt.Sprintf("message %d:", m.seq))
				lines = append(lines, p.parsedChanges().Diff(m.unedited().Stored, rules)...)
			}
		}
	}
	return lines
}
