package queuesession

import (
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/triage"
)

// plannedHolds are the holds whose failed messages the plan of a replay takes.
type plannedHolds []Hold

func (all plannedHolds) count() (n int) {
	for _, h := range all {
		n += h.Count
	}
	return n
}

// addTo widens a filter that names the places of a plan.
func (all plannedHolds) addTo(f failures.Filter) failures.Filter {
	for _, h := range all {
		f = f.And("place", h.Queue)
	}
	return f
}

func (all plannedHolds) sources() (names []string) {
	for _, h := range all {
		names = append(names, h.Source)
	}
	return names
}

// findHoldsForPlan looks at the holds of a replay. Those of a queue whose failures the store takes belong to the plan, so
// that they wait for its approval. It returns the others too.
func (v *Broker) findHoldsForPlan(ctx context.Context, w *MoveRequest, s triage.Selection) (planned plannedHolds, others []Hold) {
	if !w.Action.IncludeHeld || v.unproven {
		return nil, nil
	}
	s.Found = nil
	for _, q := range v.Location.HoldsFor(s) {
		h, wasRead := v.Location.ReadHold(ctx, v.Runtime, q, contents.HoldQuery{Select: s, Takes: contents.HasFailed})
		v.Location.Coverage.Incomplete = v.Location.Coverage.Incomplete || !wasRead
		parked, _ := v.ParkedPlace(h.Source)
		if h.Count > 0 && (v.isStored(parked) || slices.Contains(w.Queues, h.Source)) {
			planned = append(planned, h)
		} else {
			others = append(others, h)
		}
	}
	return planned, others
}

// noteHeldLeft names the messages of holds that no plan takes.
func (v *Broker) noteHeldLeft(w *MoveRequest, holds []Hold) {
	for _, h := range holds {
		v.Location.Coverage.Incomplete = v.Location.Coverage.Incomplete || h.Unsure
		h.Left += h.Count
		h.NoteLeft(v.Runtime, &w.Selector, "resume")
	}
}
