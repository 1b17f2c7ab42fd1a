package triage_test

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/triage"
)

func TestOldestParked(t *testing.T) {
	t.Parallel()
	d := newFixture(t)
	ask := triage.OldestParked(d.Broker, source, "refunds") // of the second nothing was ever parked
	if at, found, err := ask(t.Context()); found || err != nil {
		t.Errorf("nothing is parked: %v, %v, %v", at, found, err)
	}
	long := time.Now().Add(-72 * time.Hour).Truncate(time.Millisecond)
	d.put(parked, newCapture("a"))
	d.put(parked, newCapture("b", func(c *broker.Capture) { c.FirstFailedAt = long })) // replayed, and here again
	d.put(parked, newCapture("c"))
	if at, found, err := ask(t.Context()); !found || err != nil || !at.Equal(long) {
		t.Errorf("%v, %v, %v, want %v", at, found, err, long)
	}
	d.put(parked, noCapture)
	if _, _, err := ask(t.Context()); err == nil || !strings.Contains(err.Error(), "message 4 in "+parked) {
		t.Errorf("a message of unknown age: %v", err)
	}
}
