package kafka

// The hold topic is compacted, and a tombstone removes a held copy from it. The consumer writes one when the hold is
// over. An operator writes one to take the record out early, and then the consumer must not deliver it too.
//
// The operator's tombstone is at the end of the topic, which may be far beyond what the session has buffered. So a
// second reader, the holdReader, looks ahead for tombstones before held records are delivered.
//
// Each copy has a random key of its own. A tombstone is a record with that key and no value, so it removes just one copy.

import (
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

const (
	// headerReturned tells a consumer's tombstone from an operator's. It has the offset of the copy.
	headerReturned = envelopePrefix + "returned"

	// removalsMaxAge is how long one look ahead is good for. A copy that was removed less long ago may still be delivered.
	removalsMaxAge = time.Second
)

// holdRemovals is what the second reader knows about a partition.
type holdRemovals struct {
	next   int64           // the offset at which it goes on
	readAt time.Time       // when the last look ahead ended
	keys   map[string]bool // of the tombstones that the session's own fetches have not reached
}

func (h *holdRemovals) fresh(now time.Time) bool { return now.Sub(h.readAt) < removalsMaxAge }

// applyRemovals drops the waiting copies that have a tombstone, either from the look ahead or among reached, the
// records that the session has just fetched. The look ahead need not remember the tombstones in reached any longer.
func (p *partition) applyRemovals(reached []*kgo.Record) {
	keys := map[string]bool{}
	for _, r := range reached {
		if r.Value == nil {
			keys[string(r.Key)] = true
			delete(p.removals.keys, string(r.Key))
		}
	}
	if len(keys) > 0 || len(p.removals.keys) > 0 {
		p.discard(func(e *entry) bool { return keys[string(e.raw.Key)] || p.removals.keys[string(e.raw.Key)] })
	}
}

// endHold removes a held copy whose delivery is over, and then acknowledges it. w has the callback for the commit that
// follows. If the tombstone fails, it only warns: the commit alone keeps the group from getting the copy again.
func (d *delivery) endHold(w commitWaiter) {
	d.session.broker.producer.send(holdTombstone(d.raw), func(err error) {
		d.session.holds.warnIfListed(err)
		d.endSettlement(w, nil)
	})
}

// holdTombstone returns a consumer's tombstone for the copy raw.
func holdTombstone(raw *kgo.Record) *kgo.Record {
	tombstone := tombstoneFor(raw)
	tombstone.Headers = appendHeader(nil, headerReturned, raw.Offset)
	return tombstone
}

// holdReader is the second reader.
type holdReader struct {
	session  *session
	checkNow signal
}

// warnIfListed warns if a tombstone could not be written. Its copy then stays in the hold topic, where operators still
// see it listed.
func (h *holdReader) warnIfListed(err error) {
	if err != nil {
		h.session.notices.warn("a record has left its hold, but is still listed there: %v", err)
	}
}

// awaitsLookAhead reports whether the copies of p must wait for a new look ahead, and if so asks for one. The session's
// lock is held.
func (h *holdReader) awaitsLookAhead(p *partition, now time.Time) bool {
	if p.kind != holdTopic || p.removals.fresh(now) {
		return false
	}
	h.checkNow.raise()
	return true
}

// run looks ahead in the hold partitions that have buffered copies. It does so on request, and once a minute even if no
// copy is due: Kafka deletes tombstones after a day by default, so a later look could miss one.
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
			// Pause after a failure. Sleep is false if the session has ended, which deserves no warning.
			if err := h.readRemovals(p); err != nil && wait.Sleep(s.ctx, time.Second) {
				s.notices.warn("held records wait longer: %v", err)
			}
		}
	}
}

// readRemovals reads p to its end, and drops the waiting copies that have a tombstone. It then wakes the two goroutines
// that wait for a fresh look ahead: the commit loop, which delivers copies, and the forwarder, which moves them to
// other members.
func (h *holdReader) readRemovals(p *partition) error {
	s := h.session
	logs, err := s.broker.logs.list(s.ctx, p.topic)
	if err != nil || int(p.index) >= len(logs) { // also if the partition is missing, the copies go on waiting
		return err
	}
	s.mu.Lock()
	next := max(p.removals.next, p.read) // the session has seen the tombstones before p.read itself
	ledgerEnd := p.next                  // the group's commit says which copies below this offset are finished
	s.mu.Unlock()
	found := map[string]bool{}
	err = s.broker.logs.readToEnd(s.ctx, logs[p.index], &next, func(r *kgo.Record) {
		if r.Value != nil {
			return
		}
		// An operator's tombstone has no headerReturned, and always counts. A consumer's counts only if the commit does
		// not cover its copy, as after the group was moved back to the start of the topic.
		text, _ := lastHeader(r.Headers, headerReturned)
		copyOffset, err := strconv.ParseInt(string(text), 10, 64)
		if byOperator := err != nil; byOperator || copyOffset >= ledgerEnd {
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
	if p.read >= next { // the session has fetched all these tombstones itself
		p.removals.keys = nil
	}
	s.commits.dueNow()
	s.forwarder.wake.raise()
	return nil
}
