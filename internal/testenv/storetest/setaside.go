package storetest

// These cases check the table of set-aside messages. A [store.Aside] is a message that a consumer could not apply yet,
// and has stored in its database with a reason, such as "gap". An operator later replays it (publishes it again) or
// drops it. A row has an ID of its own, and is also unique by consumer, reason and message id, unless that id is empty.
//
// A case with a parameter kind runs once for each kind of transaction that the store supports, such as pgx.Tx. Those
// runs share their tables, so such a case uses fresh message ids. "no id" stands for a malformed row id.

import (
	"bytes"
	"context"
	"encoding/json"
	"reflect"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

var asideCases = []testCase{
	{name: "every_field_comes_back", run: eachTxKind(asideReturns)},
	{name: "a_rollback_leaves_nothing", run: asideRollback},
	{name: "the_same_message_twice_is_one_row", run: asideTwice},
	{name: "another_message_with_the_same_id_is_reported", run: eachTxKind(asideOther)},
	{name: "messages_without_an_id_are_all_kept", run: asideWithoutID},
	{name: "what_was_handled_stays_so", run: eachTxKind(asideForgetsNothing)},
	{name: "reasons_are_counted", run: asideReasons},
	{name: "each_filter_selects", run: asideFilters},
	{name: "replay_publishes_and_removes", run: replayRemoves},
	{name: "a_publish_that_fails_keeps_the_row", run: replayFails},
	{name: "what_was_published_is_removed_also_when_the_context_has_ended", run: replayCancelled},
	{name: "two_who_replay_one_publish_it_once", run: replayAtOnce},
	{name: "after_a_replay_it_may_be_set_aside_again", run: replayThenAside},
	{name: "an_earlier_time_is_kept", run: eachTxKind(asideEarlier)},
	{name: "drop_removes_one_row", run: asideDrop},
	{name: "earlier_replays_are_kept", run: asideReplayedBefore},
	{name: "headers_are_json_or_empty", run: asideHeaders},
	{name: "a_note_becomes_valid_text", run: asideBinaryNote},
}

func newAside(messageID, reason string) store.Aside {
	return store.Aside{
		ID: newID(), Consumer: "billing", Queue: "orders.billing", Reason: reason, MessageID: messageID,
		Type: "order.paid.v1", Headers: []byte(`{}`), Payload: []byte(`{"n":1}`),
	}
}

// putAsides commits rows and returns their ids.
func (fx *fixture) putAsides(rows ...store.Aside) (ids []string) {
	fx.Helper()
	for _, a := range rows {
		fx.commit(func(tx Tx) error { return tx.PutAside(fx.ctx(), a) })
		ids = append(ids, a.ID)
	}
	return ids
}

// listAsideIDs returns the ids of the rows that f selects. It also checks that listed rows have a size but no payload.
func (fx *fixture) listAsideIDs(f store.AsideFilter) (ids []string) {
	fx.Helper()
	rows, err := fx.store.Asides(fx.ctx(), f)
	fx.must(err)
	for _, a := range rows {
		ids = append(ids, a.ID)
		equal(fx, "length of a listed payload", len(a.Payload), 0)
		equal(fx, "its size is known", a.Size > 0, true)
	}
	return ids
}

// asideReturns checks that a row comes back as it was stored, with values that a database could easily change.
func asideReturns(fx *fixture, kind string) {
	want := newAside(newID(), "invalid_state")
	want.Note = "żółw 'a'" // not ASCII, and with quotes
	want.CorrelationID = "c-1"
	want.Exchange = "orders"
	want.Key = "order.paid.v1"
	want.ContentType = "application/json"
	// The number is too large for an int64, and a float would round it.
	want.Headers = []byte(`{"a": "b", "n": 12345678901234567890, "t": [true, null]}`)
	want.Payload = bytes.Repeat(everyByte(), 100)
	tx := fx.beginKind(kind)
	fx.must(tx.PutAside(fx.ctx(), want))
	fx.must(tx.Commit(fx.ctx()))
	got, err := fx.store.Aside(fx.ctx(), want.ID)
	fx.must(err)
	hasUTCTime := !got.At.IsZero() && got.At.Location() == time.UTC
	neverReplayed := got.ReplayedAt.IsZero() && got.Replays == 0
	if !hasUTCTime || !neverReplayed {
		fx.Errorf("set aside at %v, replayed at %v, %d times", got.At, got.ReplayedAt, got.Replays)
	}
	// A store may change their white space.
	equal(fx, "headers", compactJSON(fx, got.Headers), compactJSON(fx, want.Headers))
	got.At = time.Time{} // checked above, like the headers
	got.Headers, want.Headers = nil, nil
	want.Size = len(want.Payload) // the store fills it in
	if !reflect.DeepEqual(got, want) {
		fx.Fatalf("got %+v, want %+v", got, want)
	}
}

// asideEarlier checks that the caller may set a row's time to the past, but not to the future.
func asideEarlier(fx *fixture, kind string) {
	past, future := newAside(newID(), "invalid_state"), newAside(newID(), "invalid_state")
	past.At = time.Date(2020, 3, 1, 12, 0, 0, 7000, time.UTC) // 7 µs, to check that fractions of a second are kept
	future.At = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)
	tx := fx.beginKind(kind)
	fx.must(tx.PutAside(fx.ctx(), past))
	fx.must(tx.PutAside(fx.ctx(), future))
	fx.must(tx.Commit(fx.ctx()))
	got, err := fx.store.Aside(fx.ctx(), past.ID)
	fx.must(err)
	equal(fx, "a time in the past is kept", got.At.Equal(past.At), true)
	got, err = fx.store.Aside(fx.ctx(), future.ID)
	fx.must(err)
	equal(fx, "a time in the future is replaced", got.At.Before(future.At), true)
}

func compactJSON(fx *fixture, object []byte) string {
	fx.Helper()
	var b bytes.Buffer
	fx.must(json.Compact(&b, object))
	return b.String()
}

// asideRollback checks that a rolled-back row is not found, like any unknown or malformed id.
func asideRollback(fx *fixture) {
	a := newAside("m-1", "invalid_state")
	tx := fx.begin()
	fx.must(tx.PutAside(fx.ctx(), a))
	fx.must(tx.Rollback(fx.ctx()))
	_, err := fx.store.Aside(fx.ctx(), a.ID)
	fx.wantError(err, store.ErrNotFound)
	for _, id := range []string{"", "no id", newID()} {
		_, err = fx.store.Aside(fx.ctx(), id)
		fx.wantError(err, store.ErrNotFound)
	}
}

// asideTwice checks that a repeated message gets no second row, unless its reason or its consumer differs.
func asideTwice(fx *fixture) {
	first := newAside("m-1", "invalid_state")
	again, otherReason, otherConsumer := newAside("m-1", "invalid_state"), newAside("m-1", "gap"), newAside("m-1", "invalid_state")
	otherConsumer.Consumer = "shipping"
	fx.putAsides(first, again, otherReason, otherConsumer)
	equalSlices(fx, "rows", fx.listAsideIDs(store.AsideFilter{}), []string{first.ID, otherReason.ID, otherConsumer.ID})
}

// asideOther checks that a message with the same id but other content is refused, and that the transaction stays
// usable.
func asideOther(fx *fixture, kind string) {
	id := newID()
	fx.putAsides(newAside(id, "gap"))
	otherQueue, otherKey, otherType, otherPayload := newAside(id, "gap"), newAside(id, "gap"), newAside(id, "gap"), newAside(id, "gap")
	otherQueue.Queue = "other"
	otherKey.Key = "other"
	otherType.Type = "other"
	otherPayload.Payload = nil
	tx := fx.beginKind(kind)
	for _, a := range []store.Aside{otherQueue, otherKey, otherType, otherPayload} {
		fx.wantError(tx.PutAside(fx.ctx(), a), store.ErrOtherMessage)
	}
	fx.must(tx.Commit(fx.ctx()))
}

func asideWithoutID(fx *fixture) {
	ids := fx.putAsides(newAside("", "invalid_state"), newAside("", "invalid_state"))
	equalSlices(fx, "rows", fx.listAsideIDs(store.AsideFilter{}), ids)
}

// asideForgetsNothing checks that setting a message aside keeps its record in the inbox of handled messages.
func asideForgetsNothing(fx *fixture, kind string) {
	a := newAside(newID(), "gap")
	tx := fx.beginKind(kind)
	_, _, err := tx.RecordInbox(fx.ctx(), store.Handled{Consumer: a.Consumer, ID: a.MessageID})
	fx.must(err)
	fx.must(tx.PutAside(fx.ctx(), a))
	fx.must(tx.Commit(fx.ctx()))
	fx.mustBeHandled(a.Consumer, a.MessageID)
}

// asideReasons checks that rows are grouped by reason and type, with the ages of each group's oldest and newest row.
func asideReasons(fx *fixture) {
	other := newAside("m-3", "gap")
	other.Type = "order.placed.v1"
	ids := fx.putAsides(newAside("m-1", "gap"), newAside("m-2", "gap"), other, newAside("m-4", "invalid_state"))
	fx.place.Backdate(fx.T, SetAside, ids[0], 2*time.Hour) // makes the row two hours old
	fx.place.Backdate(fx.T, SetAside, ids[1], time.Hour)
	groups, err := fx.store.AsideReasons(fx.ctx())
	fx.must(err)
	equal(fx, "groups", len(groups), 3)
	for _, g := range groups {
		if g.Reason == "gap" && g.Type == "order.paid.v1" {
			equal(fx, "count", g.Count, 2)
			equal(fx, "oldest", g.Oldest.Truncate(time.Hour), 2*time.Hour)
			equal(fx, "newest", g.Newest.Truncate(time.Hour), time.Hour)
		} else {
			equal(fx, "count", g.Count, 1)
		}
		equal(fx, "consumer", g.Consumer, "billing")
	}
}

func asideFilters(fx *fixture) {
	other := newAside("m-3", "gap")
	other.Consumer = "shipping"
	other.Queue = "orders.shipping"
	other.Type = "order.placed.v1"
	ids := fx.putAsides(newAside("m-1", "gap"), newAside("m-2", "invalid_state"), other)
	for i, id := range ids {
		fx.place.Backdate(fx.T, SetAside, id, time.Duration(i)*time.Hour) // so the last one is the oldest
	}
	equalSlices(fx, "all, oldest first", fx.listAsideIDs(store.AsideFilter{}), []string{ids[2], ids[1], ids[0]})
	equalSlices(fx, "by id", fx.listAsideIDs(store.AsideFilter{IDs: []string{ids[1], "no id"}}), ids[1:2])
	equalSlices(fx, "by consumer", fx.listAsideIDs(store.AsideFilter{Consumer: "shipping"}), ids[2:])
	equalSlices(fx, "by queue", fx.listAsideIDs(store.AsideFilter{Queue: "orders.shipping"}), ids[2:])
	equalSlices(fx, "by reason", fx.listAsideIDs(store.AsideFilter{Reason: "invalid_state"}), ids[1:2])
	equalSlices(fx, "by type", fx.listAsideIDs(store.AsideFilter{Type: "order.placed.v1"}), ids[2:])
	// Before: at least that old.
	equalSlices(fx, "by age", fx.listAsideIDs(store.AsideFilter{Before: 90 * time.Minute}), ids[2:])
	// Since: at most that old.
	equalSlices(fx, "by youth", fx.listAsideIDs(store.AsideFilter{Since: 30 * time.Minute}), ids[:1])
	equalSlices(fx, "with a limit", fx.listAsideIDs(store.AsideFilter{Limit: 1}), ids[2:])
	equalSlices(fx, "by two", fx.listAsideIDs(store.AsideFilter{Reason: "gap", Consumer: "billing"}), ids[:1])
}

// allSent returns the ids of all rows. As the callback of ReplayAsides, it reports that all were published.
func allSent(rows []store.Aside) (ids []string) {
	for i := range rows {
		ids = append(ids, rows[i].ID)
	}
	return ids
}

// replayRemoves checks that a replay passes its rows oldest first, and that a second replay finds them gone.
func replayRemoves(fx *fixture) {
	want := newAside("m-1", "invalid_state")
	ids := fx.putAsides(want, newAside("m-2", "gap"), newAside("m-3", "gap"))
	var got []store.Aside
	publish := func(rows []store.Aside) []string {
		got = append(got, rows...)
		return allSent(rows)
	}
	for range 2 {
		fx.must(fx.store.ReplayAsides(fx.ctx(), []string{ids[1], "no id", ids[0]}, publish))
	}
	equalSlices(fx, "published", allSent(got), ids[:2]) // allSent only extracts the ids here
	equal(fx, "payload", string(got[0].Payload), string(want.Payload))
	equalSlices(fx, "rows", fx.listAsideIDs(store.AsideFilter{}), ids[2:])
}

// replayFails checks that a row stays if the callback does not report it as published, and that each try is counted.
func replayFails(fx *fixture) {
	ids := fx.putAsides(newAside("m-1", "invalid_state"), newAside("m-2", "gap"))
	id := ids[0]
	// The first replay publishes only the second row, and the next one nothing. So the first row is tried twice.
	fx.must(fx.store.ReplayAsides(fx.ctx(), ids, func([]store.Aside) []string { return ids[1:] }))
	fx.must(fx.store.ReplayAsides(fx.ctx(), ids, func([]store.Aside) []string { return nil }))
	equalSlices(fx, "rows", fx.listAsideIDs(store.AsideFilter{}), ids[:1])
	a, err := fx.store.Aside(fx.ctx(), id)
	fx.must(err)
	equal(fx, "replays", a.Replays, 2)
	if a.ReplayedAt.Before(a.At) {
		fx.Errorf("replayed at %v", a.ReplayedAt)
	}
}

// replayAtOnce checks that concurrent replays of the same rows publish each of them once.
func replayAtOnce(fx *fixture) {
	ids := fx.putAsides(newAside("m-1", "invalid_state"), newAside("m-2", "gap"))
	const people = 4
	var published atomic.Int64
	results := make(chan error, people)
	for range people {
		s, ctx := fx.open(), fx.ctx() // a store of its own, as in another process
		go func() {
			results <- s.ReplayAsides(ctx, ids, func(rows []store.Aside) []string {
				published.Add(int64(len(rows)))
				return allSent(rows)
			})
		}()
	}
	for range people {
		fx.must(receive(fx, "a replay", results))
	}
	equal(fx, "published", published.Load(), 2)
}

// replayThenAside checks that a replayed message which fails again gets a new row, and is not taken for a repeat.
func replayThenAside(fx *fixture) {
	fx.must(fx.store.ReplayAsides(fx.ctx(), fx.putAsides(newAside("m-1", "invalid_state")), allSent))
	ids := fx.putAsides(newAside("m-1", "invalid_state"))
	equalSlices(fx, "rows", fx.listAsideIDs(store.AsideFilter{}), ids)
}

func asideDrop(fx *fixture) {
	ids := fx.putAsides(newAside("m-1", "gap"), newAside("m-2", "gap"))
	for _, want := range []bool{true, false} { // the second drop finds nothing
		ok, err := fx.store.DropAside(fx.ctx(), ids[0])
		fx.must(err)
		equal(fx, "dropped", ok, want)
	}
	ok, err := fx.store.DropAside(fx.ctx(), "no id")
	fx.must(err)
	equal(fx, "dropped", ok, false)
	equalSlices(fx, "what is left", fx.listAsideIDs(store.AsideFilter{}), ids[1:])
}

// replayCancelled checks that published rows are removed even if the caller's context has ended.
func replayCancelled(fx *fixture) {
	id := fx.putAsides(newAside("m-1", "invalid_state"))[0]
	ctx, cancel := context.WithCancel(fx.ctx())
	fx.must(fx.store.ReplayAsides(ctx, []string{id}, func(rows []store.Aside) []string { cancel(); return allSent(rows) }))
	equal(fx, "rows", len(fx.listAsideIDs(store.AsideFilter{})), 0)
}

// storedAside commits a row and reads it back.
func (fx *fixture) storedAside(a store.Aside) store.Aside {
	fx.Helper()
	got, err := fx.store.Aside(fx.ctx(), fx.putAsides(a)[0])
	fx.must(err)
	return got
}

// asideReplayedBefore checks that a new row may bring a count and a time of earlier replays.
func asideReplayedBefore(fx *fixture) {
	a := newAside(newID(), "invalid_state")
	a.Replays = 3
	a.ReplayedAt = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	got := fx.storedAside(a)
	equal(fx, "replays", got.Replays, a.Replays)
	equal(fx, "time of the last replay", got.ReplayedAt, a.ReplayedAt)
}

// asideHeaders checks that invalid JSON is refused, and leaves the transaction usable, whereas empty headers are
// accepted.
func asideHeaders(fx *fixture) {
	a := newAside(newID(), "invalid_state")
	a.Headers = []byte("{")
	fx.commit(func(tx Tx) error {
		fx.wantError(tx.PutAside(fx.ctx(), a), store.ErrConfig)
		return nil
	})
	a.Headers = []byte{}
	equal(fx, "length of the headers", len(fx.storedAside(a).Headers), 0)
}

// asideBinaryNote checks that invalid UTF-8 and a zero byte, which a text column may refuse, become U+FFFD.
func asideBinaryNote(fx *fixture) {
	a := newAside(newID(), "invalid_state")
	a.Note = "a\xffb\x00"
	equal(fx, "note", fx.storedAside(a).Note, "a\uFFFDb\uFFFD")
}
