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
	isBusy := p.Stage.Active() || p.Stage == Choosing
	unfinished := p.ToGo() + p.Fates[FailedAgain] + sum(p.Refused)
	return len(p.Changes) > 0 && !isBusy && unfinished > 0
}

// ChangeEdit corrects the [Request].Changes of a replay that does not run. It cancels that plan, and makes a new one
// with a trial. The new plan has the messages that the old one has not sent, and those that have failed again, whose
// unedited originals it uses. It does nothing before [Plans.Start]. If by has no reason, the new plan keeps the old
// one's.
func (ps Plans) ChangeEdit(ctx context.Context, id int64, changes []string, by Act) (Plan, error) {
	if len(changes) == 0 {
		return Plan{}, errorf(ErrInvalid, "what should change? Give all changes anew, such as set body.currency=EUR")
	}
	if _, err := patch.Parse(changes); err != nil {
		return Plan{}, errorf(ErrInvalid, "%v", err)
	}
	var request Request
	var numbers []int64
	err := ps.change(ctx, id, by, "change the edit of", []Stage{Ready, Asked, Paused, Stopped, Finished, Cancelled}, func(t *tx, p *planRecord) error {
		request = p.Request
		numbers = p.unfinishedMessages(t)
		by.Why = cmp.Or(strings.TrimSpace(by.Why), p.Why)
		switch {
		case p.Kind != Replay:
			return errorf(ErrInvalid, "only a replay can be edited")
		case p.hasUnsettledItems():
			return errorf(ErrConflict, "a copy of plan %d may be on its way: try again in a moment", id)
		case len(numbers) == 0:
			return errorf(ErrConflict, "no message of plan %d waits any more", id)
		}
		if !p.Stage.Final() {
			p.enterStage(t, Cancelled, Act{By: by.By, Why: "its edit was changed, in a new plan"}, "cancelled")
		}
		return nil
	})
	if err != nil {
		return Plan{}, err
	}
	request.Edit = nil
	request.Changes = changes
	request.NoTrial = false
	return ps.newForNumbers(ctx, request, numbers, by)
}

// unfinishedMessages returns the numbers of the plan's messages that still need a replay: those that it has not sent,
// and the stored copies of those that have failed again. The plan's filter may miss such a copy, which has a new
// number, and often another group. So the query reads that number from the item's column "again".
func (p *planRecord) unfinishedMessages(t *tx) (seqs []int64) {
	states := []string{string(Waiting)}
	for _, state := range p.Again { // the other states in which the plan takes a message
		states = append(states, string(state))
	}
	inAnyScope := queryColumn[int64](t, `SELECT DISTINCT s.seq FROM {items} i JOIN {states} s ON s.seq = CASE WHEN i.again > 0 THEN i.again ELSE i.seq END
		WHERE i.plan_id = $1 AND s.plan_id <> $1 AND s.state = ANY($2)`, p.ID, states)
	for some := range slices.Chunk(inAnyScope, walkStep) {
		seqs = append(seqs, seqsInScope(t, some)...)
	}
	slices.Sort(seqs)
	return seqs
}
