package storetest

// These cases check that the outbox returns an entry exactly as it was added: from Row, from List (without the
// payload), and when a relay (the worker that publishes it) claims the rows of its lane, or partition.

import (
	"bytes"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

var contentCases = []testCase{
	{name: "every_field_comes_back", run: everyField},
	{name: "the_plainest_entry_comes_back", run: minimalEntry},
	{name: "an_empty_payload_comes_back", run: func(fx *fixture) { payloadReturns(fx, []byte{}) }},
	{name: "a_binary_payload_comes_back", run: func(fx *fixture) { payloadReturns(fx, everyByte()) }},
	{name: "a_payload_of_1_MiB_comes_back", run: func(fx *fixture) { payloadReturns(fx, bytes.Repeat(everyByte(), 4096)) }},
	{name: "unicode_and_quotes_come_back", run: unicodeReturns},
	{name: "times_are_UTC", run: timesAreUTC},
}

func everyByte() []byte {
	b := make([]byte, 256)
	for i := range b {
		b[i] = byte(i)
	}
	return b
}

// fullEntry returns an entry with every field set.
func fullEntry() store.Entry {
	e := keyedEntry(lane9, "customer-7")
	e.Keys = []string{"order.placed.v2", "order.placed.v1", "order.placed"}
	e.Headers = map[string]string{"traceparent": "00-ab-cd-01", "empty": ""}
	e.NotBefore = time.Now().Add(-time.Hour).Truncate(time.Microsecond)
	e.Expires = time.Now().Add(time.Hour).Truncate(time.Microsecond)
	e.Leave = true // leave the row to a person if nobody knows whether it was published
	e.CorrelationID = "c-1"
	e.ReplyTo = "answers"
	return e
}

func everyField(fx *fixture) {
	e := fullEntry()
	fx.add(e)
	sameEntry(fx, "the row", fx.row(e.ID).Entry, e)
	r := fx.relayHolding(e.Lane)
	sameEntry(fx, "the claimed row", r.claim(e.Lane)[0].Entry, e)
	rows, err := fx.store.List(fx.ctx(), store.Filter{})
	fx.must(err)
	e.Payload = nil
	sameEntry(fx, "the listed row, without a payload", rows[0].Entry, e)
}

// sameEntry ends the case unless got and want are equal.
func sameEntry(fx *fixture, what string, got, want store.Entry) {
	fx.Helper()
	if !bytes.Equal(got.Payload, want.Payload) {
		fx.Fatalf("%s: the payload differs: %d bytes, want %d", what, len(got.Payload), len(want.Payload))
	}
	sameHeadersAndKeys := maps.Equal(got.Headers, want.Headers) && slices.Equal(got.Keys, want.Keys)
	sameTimes := got.NotBefore.Equal(want.NotBefore) && got.Expires.Equal(want.Expires)
	if !sameHeadersAndKeys || !sameTimes {
		fx.Fatalf("%s: headers %q, keys %q, not before %v; want %q, %q, %v", what,
			got.Headers, got.Keys, got.NotBefore, want.Headers, want.Keys, want.NotBefore)
	}
	equalSlices(fx, what, scalars(got), scalars(want))
}

// scalars returns the entry's simple fields as text.
func scalars(e store.Entry) []string {
	return []string{e.ID, strconv.Itoa(e.Lane), e.Destination, e.OrderingKey, e.Type, e.ContentType, e.CorrelationID, e.ReplyTo, strconv.FormatBool(e.Leave)}
}

// minimalEntry checks an entry whose optional fields are all empty.
func minimalEntry(fx *fixture) {
	e := store.Entry{ID: newID(), Keys: []string{""}}
	fx.add(e)
	sameEntry(fx, "the row", fx.row(e.ID).Entry, e)
	equal(fx, "not before", fx.row(e.ID).NotBefore, time.Time{})
	sameEntry(fx, "the claimed row", fx.relayHolding(lane0).claim(lane0)[0].Entry, e)
}

func payloadReturns(fx *fixture, payload []byte) {
	e := newEntry(lane2)
	e.Payload = payload
	fx.add(e)
	sameEntry(fx, "the row", fx.row(e.ID).Entry, e)
	sameEntry(fx, "the claimed row", fx.relayHolding(lane2).claim(lane2)[0].Entry, e)
}

func unicodeReturns(fx *fixture) {
	const odd = `żółw 🐢 'quoted' "twice" \back\ {brace,comma} NULL %s $1 ?1 {{.}}` + "\n\t\x01\u2028"
	e := keyedEntry(lane2, odd)
	e.Destination = odd
	e.Keys = []string{odd, "", "a,b", "null"}
	e.Type = odd
	e.ContentType = odd
	e.Headers = map[string]string{odd: odd, "": "no name", "long": strings.Repeat("ß", 10_000)}
	fx.add(e)
	sameEntry(fx, "the row", fx.row(e.ID).Entry, e)
	sameEntry(fx, "the claimed row", fx.relayHolding(lane2).claim(lane2)[0].Entry, e)
}

// timesAreUTC checks four timestamps of a row. It lets the row fail first, so that the times of its claim and its error
// are set.
func timesAreUTC(fx *fixture) {
	e := fullEntry()
	fx.add(e)
	r := fx.relayHolding(e.Lane)
	r.failRows(e.Lane, store.ClassUnrouted)
	row := fx.row(e.ID)
	for what, at := range map[string]time.Time{
		"created": row.CreatedAt, "not before": row.NotBefore, "publishing since": row.PublishingSince, "error at": row.ErrorAt,
	} {
		if at.IsZero() || at.Location() != time.UTC {
			fx.Errorf("%s is %v", what, at)
		}
	}
}
