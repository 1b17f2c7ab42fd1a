package kafka

import (
	"reflect"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

func anyFailure(key string) *failure {
	at := time.Date(2027, 1, 10, 3, 0, 0, 1, time.UTC)
	return &failure{capture: &broker.Capture{
		ID: "4f5f372d06f637e425400e6bb0e1eb9f", Attempt: 2, Failures: 1, Error: "the bank is down", FirstError: "the bank is down", FirstFailedAt: at, FailedAt: at,
		Origin: broker.Origin{Exchange: "orders", Key: key, Queue: "orders/billing"},
	}}
}

func TestPagedFailures_keep_only_what_differs_and_lose_nothing(t *testing.T) {
	var ks pagedKeys
	first, alike, other := anyFailure("a"), anyFailure("b"), anyFailure("c")
	other.capture.Error, other.capture.Lap, other.capture.Host, other.isHeld = "declined", 3, "web-2", true
	var entries []*entry
	for _, f := range []*failure{first, alike, other} {
		entries = append(entries, &entry{failure: ks.packFailure(f, record{}.withCapture(f.capture).headers)})
	}
	for i, want := range []*failure{first, alike, other} {
		if got := ks.failureOf(entries[i]); !reflect.DeepEqual(got, want) {
			t.Errorf("%+v became %+v", want.capture, got.capture)
		}
	}
	if size := len(entries[1].failure.packed); size > 20 {
		t.Errorf("another key with the same error takes %d bytes", size)
	}
	if f := ks.failureOf(&entry{failure: ks.packFailure(first, nil)}); f != nil {
		t.Errorf("a note without failure headers gives %+v", f)
	}
}
