package jetstream

import (
	"math"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
)

// TestCount: what JetStream counted is evidence of crashes, on top of the
// stamp, and never an attempt.
func TestCount(t *testing.T) {
	t.Parallel()
	stamped := &broker.Capture{Attempt: 3, Crashes: 2}
	for _, c := range []struct {
		delivered        uint64
		capture          *broker.Capture
		attempt, crashes int
	}{
		{0, nil, 1, 0},
		{1, nil, 1, 0},
		{2, nil, 1, 1},
		{5, nil, 1, 4},
		{1, stamped, 3, 2},
		{4, stamped, 3, 5},
		{math.MaxUint64, nil, 1, math.MaxInt32 - 1},
		{math.MaxUint64, stamped, 3, math.MaxInt32},
	} {
		if attempt, crashes := countAttempts(c.delivered, c.capture); attempt != c.attempt || crashes != c.crashes {
			t.Errorf("%d deliveries of %+v: attempt %d, crashes %d", c.delivered, c.capture, attempt, crashes)
		}
	}
}

// TestID: a copy that is made again has the id of the first; another message,
// or the same from a stream or a consumer that was made anew, has another.
func TestID(t *testing.T) {
	t.Parallel()
	of := func(from feed, seq uint64, stored int64, created string) string {
		s := &session{source: sourceInfo{created: created}}
		return (&delivery{session: s, feed: from, seq: seq, storedAt: stored}).id()
	}
	once := of(feedSource, 5, 1000, "c")
	if again := of(feedSource, 5, 1000, "c"); again != once {
		t.Errorf("it changes from %s to %s", once, again)
	}
	seen := map[string]bool{}
	for _, id := range []string{
		once, of(feedBack, 5, 1000, "c"), of(feedSource, 6, 1000, "c"), of(feedSource, 5, 1001, "c"), of(feedSource, 5, 1000, "d"),
	} {
		if seen[id] || !validName(id) {
			t.Errorf("%s is not an id, or there twice", id)
		}
		seen[id] = true
	}
}
