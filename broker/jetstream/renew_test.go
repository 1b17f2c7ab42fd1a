package jetstream

import (
	"testing"
	"time"
)

// agedDelivery is a delivery that a session took in, so long ago by each clock.
func agedDelivery(s *session, seq uint64, wall, ran time.Duration) *delivery {
	at := now()
	d := &delivery{session: s, raw: newMsg(), seq: seq, renewedAt: clockReading{at.wall - wall, at.monotonic - ran}}
	s.tryEnqueue(d)
	return d
}

// sessionWithAckWait begins a session on a consumer with that ack wait.
func sessionWithAckWait(t *testing.T, ackWait time.Duration) *session {
	t.Helper()
	s := startSession(t, &fakeServer{})
	terms := *s.current.Load() // the session reads the old ones meanwhile
	terms.ackWait = ackWait
	s.current.Store(&terms)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.prefetch = 10
	return s
}

// TestLapsed: a process that stalled, or whose machine slept, does not run what the server has given to somebody else.
func TestLapsed(t *testing.T) {
	t.Parallel()
	s := sessionWithAckWait(t, time.Minute)
	for what, c := range map[string]struct {
		wall, ran time.Duration
		want      bool
	}{
		"fresh":                      {0, 0, false},
		"waits":                      {50 * time.Second, 50 * time.Second, false},
		"stood still":                {time.Minute, time.Minute, true},
		"slept":                      {time.Hour, time.Second, true},
		"and its clock was set back": {-time.Hour, time.Minute, true},
	} {
		before := s.prefetchUsed
		d := agedDelivery(s, uint64(len(what)), c.wall, c.ran)
		if got := d.Lapsed(); got != c.want || d.Lapsed() != c.want {
			t.Errorf("%s: %v", what, got)
		}
		if kept := s.prefetchUsed - before; kept == 1 == c.want {
			t.Errorf("%s: %d places are taken", what, kept)
		}
	}
}

// TestRedeliveryOfAnUnsettledMessageIsMerged: a message that is redelivered to the session that holds it is not run
// twice, and is ours again.
func TestRedeliveryOfAnUnsettledMessageIsMerged(t *testing.T) {
	t.Parallel()
	s := sessionWithAckWait(t, time.Minute)
	old := agedDelivery(s, 7, 2*time.Minute, 2*time.Minute)
	again := &delivery{session: s, raw: newMsg(), seq: 7, renewedAt: now()}
	again.facts.Redelivered = true
	s.tryEnqueue(again)
	if s.buffer.len() != 1 || s.prefetchUsed != 1 || old.Lapsed() {
		t.Errorf("%d are to be read, %d places are taken, the first has lapsed: %v", s.buffer.len(), s.prefetchUsed, old.Lapsed())
	}
	other := &delivery{session: s, raw: newMsg(), seq: 8, renewedAt: now()}
	other.facts.Redelivered = true
	s.tryEnqueue(other)
	if s.buffer.len() != 2 {
		t.Error("another message is not taken in")
	}
}
