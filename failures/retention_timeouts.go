package failures

import (
	"context"
	"time"
)

// This section ends waits that have lasted too long, such as for the outcome of a replayed message or the start of a
// plan.

const (
	// A plan is cancelled if nobody has started it for unstartedPlanTimeout, or if whoever makes it has
	// been silent for planBuildTimeout.
	unstartedPlanTimeout = day
	planBuildTimeout     = 2 * time.Minute
)

// Expire stops waiting for outcomes that are overdue, cancels plans that nobody uses, and removes finished messages of
// a [Team] that is at its size limit. A [Server] does this once a minute.
func (s *Store) Expire(ctx context.Context) error {
	for _, state := range []State{Sent, Retrying} {
		if err := forEachOverdue(ctx, s.db, state, outcomeTimeout, markNoNews); err != nil {
			return err
		}
	}
	var rulesIfExpiring *storedRules
	err := s.db.write(ctx, "cancelling unused plans", func(t *tx) error {
		if t.Counters[counterExpiring] > 0 {
			rulesIfExpiring = t.rules()
		}
		expireHeldItems(t)
		for _, p := range openPlans(t) {
			switch idle := t.Now.Sub(p.ChangedAt); {
			case p.Stage == Choosing && idle > planBuildTimeout:
				p.enterStage(t, Cancelled, systemActf("the command that was making it has ended"), "cancelled")
			case oneOf(p.Stage, Ready, Asked) && idle > unstartedPlanTimeout:
				p.enterStage(t, Cancelled, systemActf("nobody has started it within 24 hours"), "cancelled")
			default:
				continue
			}
			p.save(t)
		}
		return nil
	})
	if err == nil {
		err = makeRoomForTeams(ctx, s.db)
	}
	if err != nil || rulesIfExpiring == nil {
		return err
	}
	// The status warns of expiring messages. Count them again, because somebody may have dealt with them.
	return s.countExpiring(ctx, rulesIfExpiring)
}

// markNoNews gives replayed messages the state [NoNews], so that their plans stop waiting for an outcome.
func markNoNews(t *tx, messages []messageState) {
	byPlan := map[int64][]messageState{}
	for _, m := range messages {
		byPlan[m.plan] = append(byPlan[m.plan], m)
	}
	for id, silent := range byPlan {
		if p, err := findPlan(t, id); err == nil {
			changeState(t, silent, NoNews, p)
			p.save(t)
		}
	}
}
