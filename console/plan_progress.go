package console

import (
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// The page of a queue or a group has a card for each plan that concerns it, so that a user sees the progress where they
// have started it.

const (
	// showResultFor is how long the page of a queue or a group shows a plan that has ended.
	showResultFor = 15 * time.Minute

	maxShownPlans    = 3
	maxSearchedPlans = 20 // how many of the newest plans are considered
)

// recentPlans returns the cards for a page. Of the plans for which concerns is true, it takes the open ones. It takes
// one that has just ended only if no newer plan has a card.
//
// It also drops the cached counts of held messages when it first sees that a plan has ended. That plan may have
// replayed them. So call it before the page counts them, or the page would offer them again.
func (rc *requestContext) recentPlans(now time.Time, concerns func(*failures.Plan) bool) (shown []planPage, err error) {
	newest, err := rc.scopedStore.Plans.List(rc.ctx, failures.Paging{Size: maxSearchedPlans})
	for i := range newest.Items {
		p := &newest.Items[i]
		hasHandledSome := p.ToGo() < p.Total
		hasRecentResult := now.Sub(p.ChangedAt) < showResultFor && hasHandledSome
		deservesCard := !p.Stage.Final() || (hasRecentResult && len(shown) == 0)
		isBeingMade := p.Stage == failures.Choosing
		if concerns(p) && deservesCard && !isBeingMade && len(shown) < maxShownPlans {
			shown = append(shown, planPage{Plan: p, Outcomes: planOutcomes(p)})
		}
		if !hasRecentResult {
			continue
		}
		if isNew := rc.poller.recordPlanEnd(p); isNew {
			rc.poller.invalidate()
			rc.heldReads.forget()
		}
	}
	return shown, err
}

// hasCard reports whether a page shows this plan as a card. The rest of that page then does not mention it.
func hasCard(shown []planPage, plan int64) bool {
	return slices.ContainsFunc(shown, func(card planPage) bool { return card.Plan.ID == plan })
}

// WithoutPlanIncidents returns the page without the incidents that would repeat the card of a plan.
func (page queuePage) WithoutPlanIncidents() queuePage {
	page.Incidents = slices.DeleteFunc(slices.Clone(page.Incidents), func(inc incident.Incident) bool { return hasCard(page.Plans, inc.Plan) })
	return page
}

// sendsTo returns a test for the plans that send messages to a queue.
func sendsTo(source incident.Source) func(*failures.Plan) bool {
	return func(p *failures.Plan) bool {
		return slices.ContainsFunc(p.Targets, func(t failures.Target) bool { return t.Broker == source.Broker && t.Queue == source.Queue })
	}
}

// Tone is the colour of the plan's card. It is only "good" if every message is done, or had left its hold by itself.
func (page planPage) Tone() string {
	p := page.Plan
	switch {
	case p.Stage == failures.Stopped || p.Failed() > 0:
		return "bad"
	case p.Total > 0 && p.Fates[failures.Done]+p.Held.Gone == p.Total:
		return "good"
	case p.Stage.Active() || p.Stage.Final():
		return "dim"
	}
	return "warn"
}
