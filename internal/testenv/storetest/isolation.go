package storetest

// These cases check that an application's open transaction blocks no unrelated work, on databases with row locks. They
// write to the outbox, the inbox, its high-water marks, and the table of messages that are set aside for later.

import (
	"errors"

	"github.com/holdfast-mq/holdfast/store"
)

var isolationCases = []testCase{
	{name: "an_open_transaction_stops_no_relay_and_no_operator", rowLocks: true, run: openWriterStopsNobody},
	{name: "an_open_duplicate_stops_no_other_message", rowLocks: true, run: openDuplicateStopsNobody},
}

// openWriterStopsNobody publishes, prunes and replays while a transaction has uncommitted rows. The tables are so small
// that a query planner would prefer to scan them, and so would meet those rows.
func openWriterStopsNobody(fx *fixture) {
	ids := fx.add(newEntries(10, lane4)...)
	fx.recordInbox("billing", "m-1")
	asides := fx.putAsides(newAside("m-1", "gap"), newAside("m-2", "gap"))
	open := fx.begin()
	fx.must(open.AddOutbox(fx.ctx(), newEntries(1, lane4)))
	fx.must(open.PutAside(fx.ctx(), newAside("m-3", "gap")))
	_, _, err := open.RecordInbox(fx.ctx(), store.Handled{Consumer: "billing", ID: "m-3"})
	fx.must(err)
	ids = append(ids, fx.add(newEntries(10, lane4)...)...)

	fx.relayHolding(lane4).claim(lane4) // a relay claims the rows and dies, so that the next one must take them over
	equalSlices(fx, "published after a takeover", rowIDs(fx.relayHolding(lane4).publish(lane4)), ids)
	pruned, err := fx.store.Prune(fx.ctx(), anyAge, ampleLimit, nil)
	fx.must(err)
	equal(fx, "rows pruned", pruned, len(ids))
	fx.must(fx.store.ReplayAsides(fx.ctx(), asides, allSent))
	pruned, err = fx.store.PruneInbox(fx.ctx(), "billing", anyAge, ampleLimit)
	fx.must(err)
	equal(fx, "records pruned", pruned, 1)
	fx.must(open.Commit(fx.ctx()))
}

// openDuplicateStopsNobody writes one message again in an open transaction, and then the ids on both sides of it.
func openDuplicateStopsNobody(fx *fixture) {
	write := func(tx Tx, id string) error {
		_, _, recordErr := tx.RecordInbox(fx.ctx(), store.Handled{Consumer: "billing", ID: id})
		_, _, markErr := tx.LockMark(fx.ctx(), "billing", id)
		return errors.Join(recordErr, markErr, tx.PutAside(fx.ctx(), newAside(id, "gap")))
	}
	fx.commit(func(tx Tx) error { return write(tx, "m-3") })
	open := fx.begin()
	fx.must(write(open, "m-3"))
	for _, id := range []string{"m-1", "m-2", "m-4", "m-5"} {
		fx.commit(func(tx Tx) error { return write(tx, id) })
	}
	fx.must(open.Commit(fx.ctx()))
	equal(fx, "rows set aside", len(fx.listAsideIDs(store.AsideFilter{})), 5)
}
