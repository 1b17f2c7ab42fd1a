package failures

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/operations/patch"
)

// CanChangeEdit reports whether [Plans.ChangeEdit] may find something to do.
func (p *Plan) CanChangeEdit() bool {
	return len(p.Changes) > 0 && !p.Stage.Active() && p.Stage != Choosing && p.ToGo()+p.Fates[FailedAgain]+sum(p.Refused) > 0
}

// ChangeEdit cancels a replay that does not run, and makes one with other [Request].Changes and a trial. That has the
// messages that the old plan has not sent, and those that have failed again. It starts from their originals, and does
// nothing before [Plans.Start]. Without a reason, it keeps the old one.
func (ps Plans) ChangeEdit(ctx context.Context, id int64, changes []string, by Act) (Plan, error) {
	if len(changes) == 0 {
		return Plan{}, errorf(ErrInvalid, "what should change? Give all changes anew, such as set body.currency=EUR")
	}
	if _, err := patch.Parse(changes); err != nil {
		return Plan{}, errorf(ErrInvalid, "%v", err)
	}
	var r Request
	var numbers []int64
	err := ps.change(ctx, id, by, "change the edit of", []Stage{Ready, Asked, Paused, Stopped, Finished, Cancelled}, func(t *tx, p *planRecord) error {
		r = p.Request
		numbers = p.unfinishedMessages(t)
		by.Why = cmp.Or(strings.TrimSpace(by.Why), p.Why)
		switch {
		case p.Kind != Replay:
			return errorf(ErrInvalid, "only a replay can be edited")
		case p.hasUnsettledItems():
			return errorf(ErrConflict, "a copy of plan %d may be on its way: try again in a moment", id)
		case len(numbers) == 0:
			return errorf(ErrConflict, "no message of plan %d waits any more", id)
		case !p.Stage.Final():
			p.enterStage(t, Cancelled, Act{By: by.By, Why: "its edit was changed, in a new plan"}, "cancelled")
		}
		return nil
	})
	if err != nil {
		return Plan{}, err
	}
	r.Edit = nil
	r.Changes = changes
	r.NoTrial = false
	return ps.newOf(ctx, r, numbers, by)
}

// unfinishedMessages does not go by the filter, because a failed copy has a new number, and often another group.
func (p *planRecord) unfinishedMessages(t *tx) (seqs []int64) {
	states := []string{string(Waiting)}
	for _, state := range p.Again {
		states = append(states, string(state))
	}
	all := queryColumn[int64](t, `SELECT DISTINCT s.seq FROM {items} i JOIN {states} s ON s.seq = CASE WHEN i.again > 0 THEN i.again ELSE i.seq END
		WHERE i.plan_id = $1 AND s.plan_id <> $1 AND s.state = ANY($2)`, p.ID, states)
	for some := range slices.Chunk(all, walkStep) {
		seqs = append(seqs, seqsInScope(t, some)...)
	}
	slices.Sort(seqs)
	return seqs
}
