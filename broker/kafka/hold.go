package kafka

import (
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// An operator ends a hold with a tombstone at the end of the hold topic, which may be far beyond the session's buffer. So a
// second reader looks ahead for tombstones before held records are delivered.

const (
	// headerReturned is on a consumer's own tombstone, and has the offset of the copy.
	headerReturned = envelopePrefix + "returned"

	// removalsMaxAge is how long one look ahead is good for.
	removalsMaxAge = time.Second
)

// holdRemovals is what the second reader knows about a partition.
type holdRemovals struct {
	next   int64
	readAt time.Time
	keys   map[string]bool // of the tombstones that the buffer has not reached
}

func (h *holdRemovals) fresh(now time.Time) bool { return now.Sub(h.readAt) < removalsMaxAge }

// applyRemovals drops the waiting copies that have a tombstone: one that was found ahead, or one among these records.
func (p *partition) applyRemovals(reached []*kgo.Record) {
	keys := map[string]bool{}
	for _, r := range reached {
		if r.Value == nil {
			keys[string(r.Key)] = true
			delete(p.removals.keys, string(r.Key))
		}
	}
	if len(keys)+len(p.removals.keys) > 0 {
		p.discard(func(e *entry) bool { return keys[string(e.raw.Key)] || p.removals.keys[string(e.raw.Key)] })
	}
}

// endHold removes a held copy whose delivery is over, and then acknowledges it.
func (d *delivery) endHold(w commitWaiter) {
	d.session.broker.producer.send(holdTombstone(d.raw), func(err error) {
		d.session.holds.warnIfListed(err)
		d.endSettlement(w, nil)
	})
}

func holdTombstone(raw *kgo.Record) *kgo.Record {
	tombstone := removal(raw)
	tombstone.Headers = appendHeader(nil, headerReturned, raw.Offset)
	return tombstone
}

// holdReader is the second reader.
type holdReader struct {
	session  *session
	checkNow signal
}

// warnIfListed reports the error of a tombstone.
func (h *holdReader) warnIfListed(err error) {
	if err != nil {
		h.session.notices.warn("a record has left its hold, but is still listed there: %v", err)
	}
}

// mustCheck reports whether the copies of p wait for a look ahead, and asks for one. The lock is held.
func (h *holdReader) mustCheck(p *partition, now time.Time) bool {
	if p.kind != holdTopic || p.removals.fresh(now) {
		return false
	}
	h.checkNow.raise()
	return true
}

// run also runs while nothing is due, because Kafka deletes tombstones after a day.
func (h *holdReader) run() {
	s := h.session
	for {
		select {
		case <-h.checkNow:
		case <-time.After(time.Minute):
		case <-s.Done():
			return
		}
		s.mu.Lock()
		held := slices.DeleteFunc(slices.Clone(s.assigned.partitions), func(p *partition) bool { return p.kind != holdTopic || len(p.waiting) == 0 })
		s.mu.Unlock()
		for _, p := range held {
			if err := h.readRemovals(p); err != nil && wait.Sleep(s.ctx, time.Second) {
				s.notices.warn("held records wait longer: %v", err)
			}
		}
	}
}

func (h *holdReader) readRemovals(p *partition) error {
	s := h.session
	logs, err := s.broker.logs.list(s.ctx, p.topic)
	if err != nil || int(p.index) >= len(logs) {
		return err
	}
	s.mu.Lock()
	next, undelivered := max(p.removals.next, p.read), p.next
	s.mu.Unlock()
	found := map[string]bool{}
	err = s.broker.logs.readToEnd(s.ctx, logs[p.index], &next, func(r *kgo.Record) {
		if r.Value != nil {
			return
		}
		text, _ := lastHeader(r.Headers, headerReturned)
		if offset, err := strconv.ParseInt(string(text), 10, 64); err != nil || offset >= undelivered {
			found[string(r.Key)] = true
		}
	})
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.removals.keys == nil {
		p.removals.keys = map[string]bool{}
	}
	maps.Copy(p.removals.keys, found)
	p.removals.next = next
	p.removals.readAt = time.Now()
	p.applyRemovals(nil)
	if p.read >= next {
		p.removals.keys = nil
	}
	s.commits.within(0)
	s.forwarder.wake.raise()
	return nil
}
