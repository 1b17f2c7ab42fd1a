package storetest

import (
	"errors"

	"github.com/holdfast-mq/holdfast/store"
)

var isolationCases = []testCase{
	{name: "an_open_transaction_stops_no_relay_and_no_operator", rowLocks: true, run: openWriterStopsNobody},
	{name: "an_open_duplicate_stops_no_other_message", rowLocks: true, run: openDuplicateStopsNobody},
}

// openWriterStopsNobody has tables so small that a planner would rather scan them, and meet the uncommitted rows.
func openWriterStopsNobody(fx *fixture) {
	ids := fx.add(newEntries(10, 4)...)
	fx.record("billing", "m-1")
	asides := fx.aside(newAside("m-1", "gap"), newAside("m-2", "gap"))
	open := fx.begin()
	fx.must(open.AddOutbox(fx.ctx(), newEntries(1, 4)))
	fx.must(open.PutAside(fx.ctx(), newAside("m-3", "gap")))
	_, _, err := open.RecordInbox(fx.ctx(), store.Handled{Consumer: "billing", ID: "m-3"})
	fx.must(err)
	ids = append(ids, fx.add(newEntries(10, 4)...)...)

	fx.relayHolding(4).claim(4)
	equalSlices(fx, "published after a takeover", rowIDs(fx.relayHolding(4).publish(4)), ids)
	pruned, err := fx.s.Prune(fx.ctx(), 0, 100, nil)
	fx.must(err)
	equal(fx, "rows pruned", pruned, len(ids))
	fx.must(fx.s.ReplayAsides(fx.ctx(), asides, allSent))
	pruned, err = fx.s.PruneInbox(fx.ctx(), "billing", 0, 100)
	fx.must(err)
	equal(fx, "records pruned", pruned, 1)
	fx.must(open.Commit(fx.ctx()))
}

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
	equal(fx, "rows set aside", len(fx.asides(store.AsideFilter{})), 5)
}
