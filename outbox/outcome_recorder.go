package outbox

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/store"
)

// recordLinger is how long an outcome waits for others, so that they are written together. If a process dies, rows that were
// published but not recorded are published again.
const recordLinger = 50 * time.Millisecond

// outcomeRecorder writes the outcomes of one claim.
type outcomeRecorder struct {
	relay   *Relay
	relayID string // the relay's id
	rows    []store.Row
	fenced  laneSet         // where something was not written
	locked  []store.Outcome // by somebody else, to be written later
}

// run returns when in is closed and every outcome was written, is locked, or was given up because ctx ended.
func (r *outcomeRecorder) run(ctx context.Context, in <-chan store.Outcome) {
	var outcomes []store.Outcome
	for first := range in {
		outcomes = collectOutcomes(append(outcomes[:0], first), in)
		r.write(ctx, outcomes, false)
	}
}

// collectOutcomes collects the outcomes that arrive within recordLinger, up to as many as one claim has.
func collectOutcomes(outcomes []store.Outcome, in <-chan store.Outcome) []store.Outcome {
	timer := time.NewTimer(recordLinger)
	defer timer.Stop()
	for len(outcomes) < cap(in) {
		select {
		case o, open := <-in:
			if !open {
				return outcomes
			}
			outcomes = append(outcomes, o)
		case <-timer.C:
			return outcomes
		}
	}
	return outcomes
}

// write tries for as long as it takes: a row whose outcome is known and not written would be published again. Unless late
// is set, it postpones locked rows. But it waits for rows that will be published again or hold their key, because nothing
// may overtake them.
func (r *outcomeRecorder) write(ctx context.Context, outcomes []store.Outcome, late bool) {
	var b backoff
	for {
		var written, busy []string
		err := r.relay.callStoreLong(ctx, recordCall, func(ctx context.Context) (err error) {
			written, busy, err = r.relay.cfg.Outbox.Record(ctx, r.relayID, outcomes)
			return err
		})
		if err == nil {
			outcomes = r.countWritten(outcomes, written, busy)
			if !late {
				outcomes = r.postpone(outcomes)
			}
		}
		if len(outcomes) == 0 {
			return
		}
		if !wait.Sleep(ctx, b.next(minBackoff, maxDatabaseBackoff)) {
			r.countWritten(outcomes, nil, nil)
			return
		}
	}
}

// postpone keeps final outcomes for later, and returns the others.
func (r *outcomeRecorder) postpone(outcomes []store.Outcome) (left []store.Outcome) {
	for _, o := range outcomes {
		if o.State == store.Pending || o.Holds {
			left = append(left, o)
		} else {
			r.locked = append(r.locked, o)
		}
	}
	return left
}

// countWritten counts the outcomes that were written, and those fenced off because somebody else changed the row. It returns
// the outcomes of locked rows.
func (r *outcomeRecorder) countWritten(outcomes []store.Outcome, written, busy []string) (locked []store.Outcome) {
	isWritten, isBusy := setOf(written), setOf(busy)
	fenced := 0
	for _, o := range outcomes {
		switch {
		case isWritten[o.ID]:
			r.relay.counters.count(o)
		case isBusy[o.ID]:
			locked = append(locked, o)
		default:
			fenced++
			r.fenced.add(r.rows[slices.IndexFunc(r.rows, func(row store.Row) bool { return row.ID == o.ID })].Lane)
		}
	}
	if fenced > 0 {
		r.relay.counters.fenced.Add(int64(fenced))
		r.relay.emit(RelayEvent{Kind: RelayFenced, Count: fenced})
	}
	return locked
}

func setOf(ids []string) map[string]bool {
	set := make(map[string]bool, len(ids))
	for _, id := range ids {
		set[id] = true
	}
	return set
}

func (b *relayCounters) count(o store.Outcome) {
	if o.Refused {
		b.refusals.Add(1)
	} else if o.Unknown {
		b.unknowns.Add(1)
	}
	switch o.State {
	case store.Published:
		b.published.Add(1)
	case store.Failed:
		b.failed.Add(1)
	case store.Pending:
		b.returned.Add(1)
	}
}
