package failures

import "context"

// A reread parses the stored messages again, as when the rules for hiding have changed. It only sets two counters, the
// number reached and the last number, and [Store.CatchUp] does the work. Until it has finished, the search index and
// the stored errors may still have hidden values.

// Reread has all messages read again, so that a newer Holdfast applies its rules to them.
// Their states stay. [Store.CatchUp] does the work.
func (s *Store) Reread(ctx context.Context, by Act) error {
	return by.transact(ctx, s.db, "starting to read again", func(t *tx) error {
		startReread(t, by)
		return nil
	})
}

// startReread has all messages indexed and grouped again.
func startReread(t *tx, by Act) {
	startReindex(t)
	t.SetCounter(counterRereadKeepsGroups, 0)
	by.audit(t, Event{Action: "reread started", Count: t.Counters[counterGrouped] - t.Counters[counterRemoved]})
}

// startReindex starts a reindex: a reread that renews the search index and the masks, but moves no message to another
// group. If a full reread is under way, that starts again instead.
func startReindex(t *tx) {
	if !t.rereading() {
		t.SetCounter(counterRereadKeepsGroups, 1)
	}
	t.SetCounter(counterReread, 0)
	t.SetCounter(counterRereadTo, t.Counters[counterGrouped])
	t.SetCounter(counterUnmaskedPlans, t.Counters["plans"]) // the id of the newest plan
}

const (
	counterRereadKeepsGroups = "keeps_groups"   // 1 if the reread is only a reindex: see [startReindex]
	counterUnmaskedPlans     = "unmasked_plans" // the last plan whose notes may have hidden values
)

// rereading reports whether a reread is under way. Readers must then distrust the index, and the errors that are stored
// beside the messages.
func (t *tx) rereading() bool { return t.Counters[counterReread] < t.Counters[counterRereadTo] }
