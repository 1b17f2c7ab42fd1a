package kafka

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// orderScene is a keyOrder whose batching client answers only when the test says so.
type orderScene struct {
	*testing.T
	order *keyOrder
	sent  chan string
}

func inOrderScene(t *testing.T, test func(s orderScene)) {
	synctest.Test(t, func(t *testing.T) {
		s := orderScene{T: t, sent: make(chan string, 100)}
		s.order = &keyOrder{
			batchLimit:  new(batchLimits).of,
			sendBatched: func(out outgoingRecord) { s.sent <- nameOfRecord(out) },
			sendAlone:   func(out outgoingRecord) { s.sent <- nameOfRecord(out) + " alone" },
			keys:        map[topicKey]*keyRecords{},
		}
		test(s)
		synctest.Wait()
		if n := len(s.order.keys); n > 0 {
			t.Errorf("%d keys are remembered, although each record has its outcome", n)
		}
	})
}

// send sends a record as the producer does. The first letter of name is its key.
func (s orderScene) send(name string, size int) outgoingRecord {
	header := kgo.RecordHeader{Key: name}
	out := outgoingRecord{record: &kgo.Record{Partition: partitionByKey, Key: []byte(name[:1]), Value: make([]byte, size), Headers: []kgo.RecordHeader{header}}}
	out.done = func(error) { s.sent <- name + " fails" }
	if !s.order.holdBack(out) {
		s.order.sendBatched(out)
	}
	return out
}

func nameOfRecord(out outgoingRecord) string { return out.record.Headers[0].Key }

// wantSent checks what was sent since the last call.
func (s orderScene) wantSent(want ...string) {
	s.Helper()
	synctest.Wait()
	var got []string
	for len(s.sent) > 0 {
		got = append(got, <-s.sent)
	}
	if !slices.Equal(got, want) {
		s.Errorf("sent %q, want %q", got, want)
	}
}

func TestKeyOrder_a_large_record_holds_back_only_its_own_key(t *testing.T) {
	inOrderScene(t, func(s orderScene) {
		first := s.send("a1", 1)
		s.send("a2", maxBatch)
		third := s.send("a3", 1)
		other := s.send("b1", 1)
		s.wantSent("a1", "b1")

		s.order.answered(first)
		s.wantSent("a2 alone", "a3")

		s.order.answered(third)
		s.order.answered(other)
	})
}

func TestKeyOrder_refused_records_go_before_those_that_came_meanwhile(t *testing.T) {
	inOrderScene(t, func(s orderScene) {
		first := s.send("a1", 1)
		second := s.send("a2", 1)
		s.order.refused(first, kerr.MessageTooLarge)
		third := s.send("a3", 1)
		s.wantSent("a1", "a2")

		s.order.refused(second, kerr.MessageTooLarge)
		s.wantSent("a1 alone", "a2 alone", "a3")

		s.order.answered(third)
	})
}

// a2 reaches the client after Kafka has refused the batch of a1 and b1, but before the client has said so.
func TestKeyOrder_the_neighbour_of_an_invalid_record_is_never_stored_behind_a_later_one(t *testing.T) {
	inOrderScene(t, func(s orderScene) {
		first := s.send("a1", 1)
		other := s.send("b1", 1)
		second := s.send("a2", 1)
		s.order.refused(first, kerr.InvalidRecord)
		s.order.refused(other, kerr.InvalidRecord)
		s.wantSent("a1", "b1", "a2", "b1 alone")

		s.order.answered(second)
		s.wantSent("a1 fails")
	})
}
