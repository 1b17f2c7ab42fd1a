package jetstream

import (
	"slices"
	"testing"
)

// TestFifo: order is kept and room is used again, however full it is.
func TestFifo(t *testing.T) {
	t.Parallel()
	var f fifo
	next, want := uint64(0), uint64(0)
	for round := range 10_000 {
		for range round%7 + 1 {
			f.push(&delivery{seq: next})
			next++
		}
		for f.len() > 3+round%3 {
			if got := f.pop().seq; got != want {
				t.Fatalf("%d comes before %d", got, want)
			}
			want++
		}
	}
	if cap(f.list) > 100 {
		t.Errorf("it has room for %d", cap(f.list))
	}
}

// TestUnsettledList: a delivery may be removed twice, and during iteration.
func TestUnsettledList(t *testing.T) {
	t.Parallel()
	var h unsettledList
	list := make([]*delivery, 10)
	for i := range list {
		list[i] = &delivery{seq: uint64(i)}
		h.add(list[i])
	}
	for _, i := range []int{0, 9, 4, 4} {
		h.remove(list[i])
	}
	var left []uint64
	for d := range h.all {
		left = append(left, d.seq)
		h.remove(d)
	}
	if want := []uint64{8, 7, 6, 5, 3, 2, 1}; !slices.Equal(left, want) || h.n != 0 || h.newest != nil {
		t.Errorf("left are %d, then %d", left, h.n)
	}
}

func TestSession_batches_acks_and_pulls_behind_many_copies(t *testing.T) {
	t.Parallel()
	for copies, atOnce := range map[int64]bool{0: true, 1: true, 500: false} {
		s := &session{prefetchWindow: prefetchWindow{prefetch: 1000}, unsettled: unsettledList{n: 999}, settling: 999}
		s.copying.Store(copies)
		if ack, pull := s.noMoreAcksExpected(), s.worthPulling(1); ack != atOnce || pull != atOnce {
			t.Errorf("behind %d copies, it sends a single ack: %v, and pulls a single message: %v", copies, ack, pull)
		}
	}
}

func TestSession_keeps_a_grown_prefetch_requested_within_a_bound_in_bytes(t *testing.T) {
	t.Parallel()
	for _, maxPayload := range []int{1 << 20, 64 << 20} {
		s := &session{prefetchWindow: prefetchWindow{prefetch: 500, basePrefetch: 100, prefetchUsed: 500}, unsettled: unsettledList{n: 500}, maxPayload: maxPayload}
		s.current.Store(&sourceInfo{})
		p := &puller{session: s}
		bytes := 0
		for s.prefetchUsed > 0 {
			s.prefetchUsed -= min(ackBatch, s.prefetchUsed)
			if _, enough := s.freeSlots(); !enough {
				continue
			}
			request := p.reserveSlots(feedSource, pullRequest{})
			if request.maxBytes <= maxPayload {
				t.Errorf("a message of %d bytes does not fit into a request for %d", maxPayload, request.maxBytes)
			}
			bytes += request.maxBytes
		}
		if s.requested != 500 || bytes > max(24<<20, 6*maxPayload) {
			t.Errorf("it has asked for %d of 500 messages, and for %d bytes", s.requested, bytes)
		}
	}
}
