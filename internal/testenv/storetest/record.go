package storetest

// These cases check [store.Outbox.Record], by which a relay (the worker that publishes an outbox) writes the outcomes
// of the rows that it has claimed in a lane, or partition. In an outcome, Confirmed has a bit for each routing key that
// the broker has confirmed. Refused and Unknown each add one to a count of the row: Refusals, and Unknowns for
// publications that may or may not have arrived.

import (
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

var recordCases = []testCase{
	{name: "published_is_kept_with_its_mask", run: recordPublished},
	{name: "failed_is_kept_with_its_class", run: recordFailed},
	{name: "pending_is_claimed_again", run: recordPending},
	{name: "what_is_counted_adds_up", run: recordCounts},
	{name: "several_outcomes_are_written_at_once", run: recordSeveral},
	{name: "a_row_that_moved_is_not_written", run: recordMoved},
	{name: "a_row_that_was_never_claimed_is_not_written", run: recordUnclaimed},
	{name: "a_row_of_another_relay_is_not_written", run: recordOther},
	{name: "a_locked_row_is_told_and_keeps_no_other", rowLocks: true, run: recordLocked},
	{name: "an_error_text_of_any_kind_is_kept", run: recordOddText},
}

func recordPublished(fx *fixture) {
	id := fx.add(newEntry(lane5))[0]
	r := fx.relayHolding(lane5)
	r.claim(lane5)
	equalSlices(fx, "written", r.record(store.Outcome{ID: id, State: store.Published, Confirmed: 0b101}), []string{id})
	row := fx.row(id)
	equal(fx, "state", row.State, store.Published)
	equal(fx, "confirmed", row.Confirmed, 0b101)
	equal(fx, "class", row.Class, store.ClassNone)
	if row.PublishedAt.Before(row.PublishingSince) || row.PublishedAt.Location() != time.UTC {
		fx.Errorf("published at %v, claimed at %v", row.PublishedAt, row.PublishingSince)
	}
}

func recordFailed(fx *fixture) {
	for _, class := range []store.Class{store.ClassUnrouted, store.ClassMissing, store.ClassPermission, store.ClassRefused, store.ClassInvalid, store.ClassUnknown} {
		id := fx.add(newEntry(lane5))[0]
		r := fx.relayHolding(lane5)
		r.failRows(lane5, class)
		row := fx.row(id)
		equal(fx, "state", row.State, store.Failed)
		equal(fx, "class", row.Class, class)
		equal(fx, "error", row.Error, "said the broker")
		equal(fx, "refusals", row.Refusals, 1)
		if row.ErrorAt.Before(row.PublishingSince) {
			fx.Errorf("the error is of %v, the claim of %v", row.ErrorAt, row.PublishingSince)
		}
	}
}

func recordPending(fx *fixture) {
	id := fx.add(newEntry(lane5))[0]
	r := fx.relayHolding(lane5)
	r.claim(lane5)
	r.record(store.Outcome{ID: id, State: store.Pending, Confirmed: firstKeyBit})
	row := fx.row(id)
	equal(fx, "state", row.State, store.Pending)
	equal(fx, "confirmed", row.Confirmed, firstKeyBit)
	again := r.claim(lane5)
	equalSlices(fx, "claimed again", rowIDs(again), []string{id})
	equal(fx, "confirmed", again[0].Confirmed, firstKeyBit)
	equal(fx, "unknowns of a row whose outcome was recorded", again[0].Unknowns, 0)
}

func recordCounts(fx *fixture) {
	id := fx.add(newEntry(lane5))[0]
	r := fx.relayHolding(lane5)
	for range 3 {
		r.claim(lane5)
		r.record(store.Outcome{ID: id, State: store.Pending, Refused: true, Class: store.ClassRefused, Error: "full"})
	}
	for range 2 {
		r.claim(lane5)
		r.record(store.Outcome{ID: id, State: store.Pending, Unknown: true, Class: store.ClassUnknown, Error: "no answer"})
	}
	row := r.claim(lane5)[0]
	equal(fx, "refusals", row.Refusals, 3)
	equal(fx, "unknowns", row.Unknowns, 2)
	equal(fx, "the last error", row.Error, "no answer")
}

func recordSeveral(fx *fixture) {
	ids := fx.add(newEntries(4, lane5)...)
	r := fx.relayHolding(lane5)
	r.claim(lane5)
	absent := newID()
	written := r.record(
		store.Outcome{ID: ids[0], State: store.Published, Confirmed: firstKeyBit},
		store.Outcome{ID: ids[1], State: store.Failed, Class: store.ClassUnrouted, Error: "no queue"},
		store.Outcome{ID: absent, State: store.Published},
		store.Outcome{ID: ids[2], State: store.Pending},
		store.Outcome{ID: ids[3], State: store.Failed, Unknown: true, Class: store.ClassUnknown, Error: "no answer"},
	)
	sameSet(fx, "written", written, ids)
	for i, want := range []store.State{store.Published, store.Failed, store.Pending, store.Failed} {
		equal(fx, "state", fx.row(ids[i]).State, want)
	}
	equal(fx, "written of nothing", len(r.record()), 0)
}

// recordMoved checks that a row which already has an outcome is skipped, and that the rest of the call is written.
func recordMoved(fx *fixture) {
	ids := fx.add(newEntries(2, lane5)...)
	r := fx.relayHolding(lane5)
	r.claim(lane5)
	r.record(store.Outcome{ID: ids[0], State: store.Failed, Class: store.ClassInvalid})
	written := r.record(
		store.Outcome{ID: ids[0], State: store.Published, Confirmed: firstKeyBit}, store.Outcome{ID: ids[1], State: store.Published, Confirmed: firstKeyBit})
	equalSlices(fx, "written", written, ids[1:])
	equal(fx, "state", fx.row(ids[0]).State, store.Failed)
}

func recordUnclaimed(fx *fixture) {
	id := fx.add(newEntry(lane5))[0]
	r := fx.relayHolding(lane5)
	equal(fx, "written", len(r.record(store.Outcome{ID: id, State: store.Published, Confirmed: firstKeyBit})), 0)
	equal(fx, "state", fx.row(id).State, store.Pending)
}

func recordOther(fx *fixture) {
	id := fx.add(newEntry(lane5))[0]
	fx.relayHolding(lane5).claim(lane5)
	equal(fx, "written", len(fx.relayHolding(lane6).record(store.Outcome{ID: id, State: store.Published, Confirmed: firstKeyBit})), 0)
	equal(fx, "state", fx.row(id).State, store.Publishing)
}

// recordLocked checks that a locked row is reported as busy, and does not block the other outcomes.
func recordLocked(fx *fixture) {
	ids := fx.add(newEntries(3, lane5)...)
	r := fx.relayHolding(lane5)
	r.claim(lane5)
	unlock := fx.place.LockRow(fx.T, ids[1])
	defer unlock()
	outcomes := []store.Outcome{{ID: ids[0], State: store.Published}, {ID: ids[1], State: store.Published}, {ID: ids[2], State: store.Published}}
	written, busy, err := r.store.Record(fx.ctx(), r.id, outcomes)
	fx.must(err)
	sameSet(fx, "written", written, []string{ids[0], ids[2]})
	equalSlices(fx, "locked", busy, ids[1:2])
	unlock()
	equalSlices(fx, "written then", r.record(outcomes[1]), ids[1:2])
}

// recordOddText checks that a broker's error with invalid UTF-8 or a zero byte can still be recorded.
func recordOddText(fx *fixture) {
	id := fx.add(newEntry(lane5))[0]
	r := fx.relayHolding(lane5)
	r.claim(lane5)
	equalSlices(fx, "written", r.record(store.Outcome{ID: id, State: store.Failed, Class: store.ClassRefused, Error: "a\x00b \xff żółw"}), []string{id})
	equal(fx, "error", fx.row(id).Error, "a\uFFFDb \uFFFD żółw")
}
