package failures

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// A give-back undoes the store's intake: it puts messages back into the parked and dead-letter queues from which they
// came, as when somebody stops using the store. It is a plan that the caller's own process carries out.

// GiveBack returns the waiting messages that match to the queues from which the store took them, and returns the plans
// that did it. No server may drain these queues meanwhile. A queue that has no more waiting messages in the store loses
// its flag as drained: see [broker.Drainer]. If GiveBack is interrupted, call it again. risks are those of
// [Request].AcceptRisks.
func (s *Server) GiveBack(ctx context.Context, f Filter, risks []string, by Act) (plans []Plan, err error) {
	if err := s.store.CatchUp(ctx); err != nil {
		return nil, err
	}
	for more := true; more; {
		id, resumed, err := s.nextGiveBack(ctx, f, risks, by)
		if err != nil || id == 0 {
			return plans, cmp.Or(err, s.clearDrainedFlags(ctx))
		}
		carryErr := s.RunPlan(ctx, id) // carries the plan out in this process
		p, err := s.store.Plans.Get(context.WithoutCancel(ctx), id)
		plans = append(plans, p)
		if carryErr != nil || err != nil {
			return plans, cmp.Or(carryErr, err)
		}
		// An interrupted plan lacks the messages that have come since, and one plan takes at most MaxPlan.
		madeProgress := len(p.Fates) > 0
		hitLimit := p.Beyond > 0 && madeProgress
		mayHaveMore := resumed || hitLimit
		more = p.Stage == Finished && mayHaveMore
	}
	return plans, s.clearDrainedFlags(ctx)
}

// nextGiveBack starts a plan, or continues one with the same filter that was interrupted. The id is 0 if there is
// nothing to do.
func (s *Server) nextGiveBack(ctx context.Context, f Filter, risks []string, by Act) (id int64, resumed bool, err error) {
	status, err := s.store.Status(ctx)
	if err != nil {
		return 0, false, err
	}
	var p Plan
	for _, open := range status.Plans {
		if open.Kind == GiveBack && open.Filter == f && !open.Stage.Final() {
			p = open
			resumed = true
		}
	}
	if p.Stage == Choosing { // it was interrupted before it had all its messages
		if err := s.store.Plans.Cancel(ctx, p.ID, by); err != nil {
			return 0, false, err
		}
		resumed = false
	}
	anyMatch, err := s.awaitUndrained(ctx, f)
	if err != nil {
		return 0, false, err
	}
	if anyMatch && !resumed {
		p, err = s.store.Plans.New(ctx, Request{Kind: GiveBack, Filter: f}, by)
		if err != nil {
			return 0, false, err
		}
	}
	if oneOf(p.Stage, Ready, Paused, Stopped) {
		err = s.store.Plans.acceptAndStart(ctx, p.ID, risks, by)
	}
	return p.ID, resumed, err
}

func (ps Plans) acceptAndStart(ctx context.Context, id int64, risks []string, by Act) error {
	if err := ps.AcceptRisks(ctx, id, risks, by); err != nil {
		return err
	}
	return ps.Start(ctx, id, by)
}

// awaitUndrained checks that no server drains the queues from which the matching messages came, and reports whether any
// match. A server that has just stopped still counts as running for a moment, so it tries for a few seconds.
func (s *Server) awaitUndrained(ctx context.Context, f Filter) (anyMatch bool, err error) {
	for began := time.Now(); ; wait.Sleep(ctx, pollInterval) {
		isLastTry := time.Since(began) > 2*heartbeatInterval // before the read, which may be slow
		err = s.store.db.read(ctx, "looking for servers", func(t *tx) error {
			search, err := newSearch(t, f)
			if err != nil {
				return err
			}
			anyMatch = len(search.bins) > 0
			return s.checkGiveBack(t, search.bins)
		})
		if !errors.Is(err, ErrConflict) || isLastTry {
			return anyMatch, err
		}
	}
}

// PlacesOf returns the queues to which [Server.GiveBack] may return messages.
func (s *Store) PlacesOf(ctx context.Context, f Filter) (all []Place, err error) {
	if err := s.CatchUp(ctx); err != nil {
		return nil, err
	}
	err = s.db.read(ctx, "looking for queues", func(t *tx) error {
		search, err := newSearch(t, f)
		if err == nil {
			all = drainedQueuesOf(t, search.bins)
		}
		return err
	})
	return all, err
}

// drainedQueuesOf returns the parked and dead-letter queues from which the messages of a search came. bins are the
// search's sets of messages, each from one such queue: see [bin].
func drainedQueuesOf(t *tx, bins map[int64]*namedBin) []Place {
	from := map[int64]bool{}
	for _, b := range bins {
		from[b.queueID] = true
	}
	return slices.DeleteFunc(loadDrainedQueues(t), func(p Place) bool { return !from[p.id] })
}

func (s *Server) checkGiveBack(t *tx, bins map[int64]*namedBin) error {
	for _, place := range drainedQueuesOf(t, bins) {
		switch {
		case s.brokers[place.Broker] == nil:
			return errorf(ErrInvalid, "some messages came from the broker %q, which is not configured: add it, or select others with broker:NAME", place.Broker)
		case place.Drained:
			return errorf(ErrConflict, "holdfast serve still takes messages out of %s, and would take them again: stop it, or remove the queue from its configuration. "+
				"A server that was killed counts as running for %v", place.Queue, heartbeatTimeout)
		}
	}
	return nil
}

// clearDrainedFlags removes the broker's flag from each queue that no server drains, and that has no waiting messages
// in the store.
func (s *Server) clearDrainedFlags(ctx context.Context) error {
	status, err := s.store.Status(ctx)
	hasWaiting := map[[2]string]bool{}
	for _, b := range status.Backlogs {
		hasWaiting[[2]string{b.Broker, b.Place}] = true
	}
	for _, place := range status.Places {
		if b := s.brokers[place.Broker]; b != nil && !place.Drained && !hasWaiting[[2]string{place.Broker, place.Queue}] {
			if undrainErr := b.Driver.Undrain(ctx, place.Queue); undrainErr != nil && !errors.Is(undrainErr, broker.ErrMissing) {
				err = errors.Join(err, fmt.Errorf("removing the mark of %s: %w", place.Queue, undrainErr))
			}
		}
	}
	return err
}

// importedHeaderFor returns the value of [broker.HeaderImported] for a message that is given back. It keeps a value
// from an import or an earlier give-back, because an import that is run again looks for its value to avoid duplicates.
func (b *actionBuilder) importedHeaderFor(m storedMessage) string {
	if mark, _ := m.Message.Headers[broker.HeaderImported].(string); importMarkPattern.MatchString(mark) {
		return mark
	}
	return b.replayIDFor(m)
}

// importMarkPattern matches the two forms of [broker.HeaderImported]: an import's 16 hex digits, and a give-back's
// [replayID].
var importMarkPattern = regexp.MustCompile(`^([0-9a-f]{16}|\d{1,10}-\w{1,64}\.\d{1,19})$`)
