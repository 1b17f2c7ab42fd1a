package storetest

// These cases check [store.Outbox.Prune], which removes old published rows. Its last argument, keep, may archive them.

import (
	"errors"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

var pruneCases = []testCase{
	{name: "removes_the_oldest_published_rows", run: pruneOldest},
	{name: "removes_nothing_else", run: pruneNothingElse},
	{name: "leaves_what_a_hand_has_made_pending_again", run: pruneReset},
	{name: "hands_whole_rows_to_be_kept", run: pruneKeeps},
	{name: "an_error_of_keep_removes_nothing", run: pruneKeepFails},
}

// addPublished adds n rows that were published n, n-1, ... and 1 hours ago, and returns their ids in that order.
func (fx *fixture) addPublished(n int) []string {
	fx.Helper()
	ids := fx.add(newEntries(n, lane5)...)
	fx.relayHolding(lane5).publish(lane5)
	for i, id := range ids {
		fx.place.Backdate(fx.T, Published, id, time.Duration(n-i)*time.Hour)
	}
	return ids
}

// pruneOldest has three rows that are old enough, and removes at most two in each call.
func pruneOldest(fx *fixture) {
	const limit = 2
	ids := fx.addPublished(4)
	status, err := fx.store.Status(fx.ctx())
	fx.must(err)
	equal(fx, "age of the oldest that is published", status.OldestPublished.Truncate(time.Hour), 4*time.Hour)
	n, err := fx.store.Prune(fx.ctx(), 90*time.Minute, limit, nil)
	fx.must(err)
	equal(fx, "removed", n, 2)
	equalSlices(fx, "what is left", fx.listIDs(store.Filter{}), ids[2:])
	n, err = fx.store.Prune(fx.ctx(), 90*time.Minute, limit, nil)
	fx.must(err)
	equal(fx, "removed", n, 1)
	equalSlices(fx, "what is left", fx.listIDs(store.Filter{}), ids[3:])
}

func pruneNothingElse(fx *fixture) {
	ids, _ := rowsInEveryState(fx) // only the first is published
	for _, id := range ids {
		fx.place.Backdate(fx.T, Created, id, 1000*time.Hour)
	}
	fx.place.Backdate(fx.T, Published, ids[0], 1000*time.Hour)
	n, err := fx.store.Prune(fx.ctx(), time.Hour, ampleLimit, nil)
	fx.must(err)
	equal(fx, "removed", n, 1)
	equalSlices(fx, "what is left", fx.listIDs(store.Filter{}), ids[1:])
}

func pruneReset(fx *fixture) {
	ids := fx.addPublished(2)
	fx.place.Reset(fx.T, ids[0])
	n, err := fx.store.Prune(fx.ctx(), time.Minute, ampleLimit, nil)
	fx.must(err)
	equal(fx, "removed", n, 1)
	equalSlices(fx, "what is left", fx.listIDs(store.Filter{}), ids[:1])
}

func pruneKeeps(fx *fixture) {
	ids := fx.addPublished(3)
	var kept []store.Row
	n, err := fx.store.Prune(fx.ctx(), time.Minute, ampleLimit, func(rows []store.Row) error {
		kept = slices.Clone(rows)
		return nil
	})
	fx.must(err)
	equal(fx, "removed", n, 3)
	equalSlices(fx, "kept", rowIDs(kept), ids)
	equal(fx, "payload", string(kept[0].Payload), `{"n":1}`)
	equal(fx, "state", kept[0].State, store.Published)
}

func pruneKeepFails(fx *fixture) {
	ids := fx.addPublished(2)
	full := errors.New("the archive is full")
	n, err := fx.store.Prune(fx.ctx(), time.Minute, ampleLimit, func([]store.Row) error { return full })
	fx.wantError(err, full)
	equal(fx, "removed", n, 0)
	equalSlices(fx, "what is left", fx.listIDs(store.Filter{}), ids)
}
