package failures

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// Plans makes plans, which are bulk operations on stored messages, and starts, pauses or cancels them. A [Server]
// carries them out.
type Plans struct{ db database }

// Get returns a plan.
func (ps Plans) Get(ctx context.Context, id int64) (found Plan, err error) {
	err = ps.db.read(ctx, "reading a plan", func(t *tx) error {
		p, err := findPlanInScope(t, id)
		if err != nil {
			return err
		}
		p.loadEdit(t)
		found = p.public(t)
		found.Targets = withQueueStatus(t, p.Targets)
		if other := p.blockingPlan(t, openPlans(t)); other != nil && p.Stage.Active() {
			found.blocked = true
			found.Note = fmt.Sprint("is scheduled after plan ", other.ID, ", which sends to the same queue")
		}
		// Count the matching messages that have arrived since the plan was made. A condition upto: in the filter would
		// hide them. Newer stays zero if the plan has hit its limit, or if the search fails because retention has
		// removed a group that the filter names.
		if s, err := newSearch(t, p.Filter.Without("upto")); err == nil && p.Beyond == 0 {
			found.Newer = p.countNewer(t, s)
		}
		return nil
	})
	return found, err
}

// List returns plans, newest first.
func (ps Plans) List(ctx context.Context, p Paging) (page Page[Plan], err error) {
	err = ps.db.read(ctx, "listing plans", func(t *tx) error {
		var found []Plan
		for below := p.below(); len(found) <= p.size() && below > 1; { // repeats, because the scope may hide some plans
			some := queryPlans(t, `WHERE id < $1 ORDER BY id DESC LIMIT $2`, below, p.size()+1)
			below = 0 // ends the loop if there are no more
			for _, record := range some {
				below = record.ID
				if t.scope.hasPlan(t, record) {
					found = append(found, record.public(t))
				}
			}
		}
		page = pageFrom(found, p, func(p Plan) int64 { return p.ID })
		return nil
	})
	return page, err
}

var unfinishedStages = []Stage{Choosing, Ready, Asked, Trying, Running, Paused, Stopped}

// change applies do to a plan in one transaction, and saves the plan. The plan must be in one of these stages. verb is
// for the error if it is not, as in "you cannot pause plan 7".
func (ps Plans) change(ctx context.Context, id int64, by Act, verb string, stages []Stage, do func(*tx, *planRecord) error) error {
	return by.transact(ctx, ps.db, "changing a plan", func(t *tx) error {
		p, err := findPlanInScope(t, id)
		if err != nil {
			return err
		}
		if !oneOf(p.Stage, stages...) {
			return errorf(ErrConflict, "you cannot %s plan %d, because its stage is %q", verb, id, p.Stage)
		}
		wasAsked := p.Stage == Asked
		if err := do(t, p); err != nil {
			return err
		}
		if asks := p.Stage == Asked && !wasAsked; asks && by.NoPerson { // its owner could then approve the plan
			return errNoPerson(by, "ask for the approval of", id)
		}
		p.save(t)
		return nil
	})
}

func errNoPerson(by Act, verb string, id int64) error {
	return errorf(ErrConflict, "an approval needs two people, and the token %q does not count as one. Sign in as yourself to %s plan %d, "+
		"or give that token counts_as_person: true in serve's file", by.By, verb, id)
}

// Start starts a plan, or continues one that is paused or has stopped. A replay then begins its [Trial] again. If the
// [Policy] demands an approval that the plan lacks, its stage becomes [Asked] instead.
func (ps Plans) Start(ctx context.Context, id int64, by Act) error {
	return ps.change(ctx, id, by, "start", []Stage{Ready, Asked, Paused, Stopped}, func(t *tx, p *planRecord) error {
		if p.Stage == Asked && loadPolicy(t).Approval { // if the policy no longer demands one, it may start
			return errorf(ErrConflict, "you cannot start plan %d, because it needs the approval of a second person", id)
		}
		// A start by hand ends the wait for a release. A plan that retries at intervals goes on doing so, unless its
		// time is over.
		p.AwaitsRelease = false
		if p.Retry != nil {
			if p.Retry.AfterRelease || t.Now.After(p.Retry.Until) {
				p.Retry = nil
			}
		}
		p.Starter = by.By
		// A new start ends an earlier [Plans.ContinueDespiteFailures]. In the stage Asked, that request is still
		// pending.
		if p.Stage != Asked {
			p.Trial.Waived = false
		}
		if loadPolicy(t).Approval && p.Approver == "" && p.Kind != GiveBack {
			p.enterStage(t, Asked, by, "needs approval")
		} else {
			p.start(t, by, "started")
		}
		return nil
	})
}

// start moves a plan that needs no more approval to its trial, or straight to [Running] if it has none. A plan that
// awaits a release is paused instead. happened is for the audit log, such as "started".
func (p *planRecord) start(t *tx, by Act, happened string) {
	if p.AwaitsRelease {
		p.enterStage(t, Paused, by, happened)
		p.Note = "is scheduled for the next release"
		return
	}
	p.RoomChecked = false // a server must check the target queues again
	p.Retried = 0         // forget the copies of an earlier trial that their consumers still retry
	stage := Running
	waived := p.Stage == Asked && p.Trial.Waived // see [Plans.ContinueDespiteFailures]
	if p.trial().applies() && !waived {
		stage = Trying
		p.Ahead = p.trial().sentAhead(t) // sent before this trial, which ignores their outcomes
		p.Trial = Trial{Step: 1, After: p.Cursor}
		p.held().beginTrial(t)
	}
	p.enterStage(t, stage, by, happened)
}

// Approve starts a plan that waits for the approval of a second person. hash is the [Preview].Hash that this person has
// seen.
func (ps Plans) Approve(ctx context.Context, id int64, hash string, by Act) error {
	return ps.change(ctx, id, by, "approve", []Stage{Asked}, func(t *tx, p *planRecord) error {
		switch {
		case by.NoPerson:
			return errNoPerson(by, "approve", id)
		case strings.EqualFold(by.By, p.Author) || strings.EqualFold(by.By, p.Starter):
			return errorf(ErrConflict, "you have made or started plan %d, so somebody else must approve it", id)
		case hash != p.Hash:
			return errorf(ErrConflict, "plan %d does not have the hash %.60q: look at it with holdfast plan show %[1]d", id, hash)
		}
		p.Approver = by.By
		p.start(t, by, "approved")
		return nil
	})
}

// Pause pauses a plan within a second. No other plan can take its messages meanwhile.
func (ps Plans) Pause(ctx context.Context, id int64, by Act) error {
	return ps.change(ctx, id, by, "pause", []Stage{Trying, Running, Paused}, func(t *tx, p *planRecord) error {
		// Pausing a paused plan makes sense only if it would otherwise go on by itself.
		if p.Stage == Paused && !p.Waits() {
			return errorf(ErrConflict, "you cannot pause plan %d, because its stage is %q", id, p.Stage)
		}
		p.AwaitsRelease = false
		p.enterStage(t, Paused, by, "paused")
		return nil
	})
}

// Cancel ends a plan within a second. Another plan may then take the messages that it has not reached.
func (ps Plans) Cancel(ctx context.Context, id int64, by Act) error {
	return ps.change(ctx, id, by, "cancel", unfinishedStages, func(t *tx, p *planRecord) error {
		p.enterStage(t, Cancelled, by, "cancelled")
		return nil
	})
}

// SetRate changes the rate of a plan within a second. 0 means no limit.
func (ps Plans) SetRate(ctx context.Context, id int64, rate float64, by Act) error {
	return ps.change(ctx, id, by, "set the rate of", []Stage{Ready, Trying, Running, Paused, Stopped}, func(t *tx, p *planRecord) error {
		by.audit(t, Event{Action: "rate changed", Plan: id, Detail: fmt.Sprintf("from %v to %v a second", p.Rate, rate)})
		p.Rate = rate
		return checkRate(rate) // an error rolls the transaction back
	})
}

// Undo returns the messages that a plan has discarded to the state [Waiting], and reports how many they are. It cancels
// the plan if that has not ended. It works until retention removes the messages. If Undo is interrupted, call it again.
func (ps Plans) Undo(ctx context.Context, id int64, by Act) (undone int64, err error) {
	anyStage := slices.Concat(unfinishedStages, []Stage{Finished, Cancelled})
	var after int64 // the last message number that was looked at
	for more := true; more; {
		var restored []messageState
		err := ps.change(ctx, id, by, "undo", anyStage, func(t *tx, p *planRecord) error {
			if t.mirrored() {
				return errorf(ErrConflict, "a plan on a temporary copy cannot be undone")
			}
			if p.Kind != Discard {
				return errorf(ErrConflict, "only a discard can be undone, and plan %d is of the kind %s", id, p.Kind)
			}
			if !p.Stage.Final() {
				p.enterStage(t, Cancelled, by, "cancelled")
			}
			some := withStates(t, p.items(t, `seq > $2 ORDER BY seq LIMIT $3`, after, walkStep))
			more = len(some) == walkStep
			for _, it := range some {
				after = it.seq
				if it.message.plan == id && it.message.state == Discarded {
					restored = append(restored, it.message)
				}
			}
			changeState(t, restored, Waiting, p)
			if len(restored) > 0 {
				by.audit(t, Event{Action: "discard undone", Plan: id, Count: int64(len(restored))})
			}
			return nil
		})
		if err != nil {
			return undone, err
		}
		undone += int64(len(restored))
	}
	return undone, nil
}

// ContinueDespiteFailures lets a stopped replay send the rest of its messages, however many fail again. If it is paused
// or stops later, [Plans.Start] begins a trial as usual.
func (ps Plans) ContinueDespiteFailures(ctx context.Context, id int64, by Act) error {
	return ps.change(ctx, id, by, "ignore the failures of", []Stage{Stopped}, func(t *tx, p *planRecord) error {
		if !p.trial().applies() {
			return errorf(ErrConflict, "plan %d has no trial, so failures do not stop it: start it as usual", id)
		}
		p.Starter = by.By
		p.Trial.Waived = true
		p.RoomChecked = false
		p.Retry = nil
		if loadPolicy(t).Approval { // the earlier approval was for a replay that stops at failures
			p.Approver = ""
			p.enterStage(t, Asked, by, "needs approval to continue despite failures")
			p.Note = "it will continue despite failures, without a trial"
			return nil
		}
		p.enterStage(t, Running, by, "continued despite failures")
		return nil
	})
}

// countNewer counts the messages that match s and have arrived since the plan was made. The plan's own copies that have
// failed again do not count.
func (p *planRecord) countNewer(t *tx, s *messageSearch) Count {
	s.after = max(s.after, p.Newest)
	freshSearch := *s // a copy, because counting moves s to its end
	newer := s.count(t)
	if newer.N == 0 || p.Fates[FailedAgain] == 0 {
		return newer
	}
	failedCopies := descending(queryColumn[int64](t, `SELECT again FROM {items} WHERE plan_id = $1 AND again > $2`, p.ID, s.after))
	// Both lists are in descending order, so one pass finds the numbers that they share.
	for matches := freshSearch.take(t, int(newer.N)); len(matches) > 0; matches = matches[1:] {
		for len(failedCopies) > 0 && failedCopies[0] > matches[0] {
			failedCopies = failedCopies[1:]
		}
		if len(failedCopies) > 0 && failedCopies[0] == matches[0] {
			newer.N--
		}
	}
	return newer
}
