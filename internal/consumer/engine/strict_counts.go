package engine

// With StrictOrder no copy carries a message's counts, so each deploy would start them again, and a bad message could
// block its key for ever. Where the driver keeps a crash record, the counts of the waiting messages go there too: at
// intervals, and at a stop. The record has no body and no error. Losing it restarts the counts, and changes no order.

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// countsSaveInterval bounds the attempts that a crash forgets.
const countsSaveInterval = 10 * time.Second

// storedRetry is the stored form of a retryState.
type storedRetry struct {
	Attempt       int       `json:"attempt"`
	Lap           int       `json:"lap,omitempty"`
	Failures      int       `json:"failures,omitempty"`
	Recorded      int       `json:"recorded,omitempty"`
	Unpublished   bool      `json:"unpublished,omitempty"`
	FirstFailedAt time.Time `json:"first_failed_at"`
	FailedAt      time.Time `json:"failed_at"`
	RefusedSince  time.Time `json:"refused_since,omitzero"`
	Due           time.Time `json:"due"`
	Held          bool      `json:"held,omitempty"`
	Outage        bool      `json:"outage,omitempty"`
	FailedAlone   bool      `json:"failed_alone,omitempty"`
}

func (r *retryState) stored() storedRetry {
	c := r.capture
	return storedRetry{
		Attempt: c.Attempt, Lap: c.Lap, Failures: c.Failures, Recorded: c.Recorded, Unpublished: c.Unpublished,
		FirstFailedAt: c.FirstFailedAt, FailedAt: c.FailedAt, RefusedSince: c.RefusedSince,
		Due: r.due, Held: r.held, Outage: r.outage, FailedAlone: r.failedAlone,
	}
}

// isValid reports whether failure headers can carry the counts.
func (r *storedRetry) isValid() bool {
	counts := []int{r.Attempt - 1, r.Lap, r.Failures, r.Recorded}
	return slices.Min(counts) >= 0 && slices.Max(counts) < math.MaxInt32-1 && !r.FirstFailedAt.IsZero() && !r.FailedAt.IsZero()
}

// inherit gives m the counts that an earlier consumer has left, unless this one knows later ones. The lock is held.
func (q *strictQueue) inherit(m *strictMessage) {
	if len(q.inherited) > 0 && m.received.driverFacts.Redelivered {
		id := m.recordID()
		if r, found := q.inherited[id]; found && (m.retry == nil || r.FailedAt.After(m.retry.capture.FailedAt)) {
			m.retry = r.restore(*m.received)
		}
		delete(q.inherited, id)
	}
	if m.retry != nil {
		q.failed[m] = struct{}{}
	}
}

func (r storedRetry) restore(received job) *retryState {
	c := newCapture(&received, time.Now())
	c.Attempt, c.Lap, c.Failures, c.Recorded = r.Attempt, r.Lap, r.Failures, r.Recorded
	c.Unpublished = r.Unpublished
	c.FirstFailedAt, c.FailedAt, c.RefusedSince = r.FirstFailedAt, r.FailedAt, r.RefusedSince
	return &retryState{capture: c, due: r.Due, held: r.Held, outage: r.Outage, failedAlone: r.FailedAlone, isInherited: true}
}

// takeUnsaved returns all counts if any has changed since the last call.
func (q *strictQueue) takeUnsaved() (all map[string]storedRetry, hasChanged bool) {
	q.mu.Lock()
	if !q.hasUnsaved {
		q.mu.Unlock()
		return nil, false
	}
	q.hasUnsaved = false
	all = make(map[string]storedRetry, len(q.inherited)+len(q.failed))
	maps.Copy(all, q.inherited) // their messages may be still to come
	own := make(map[*strictMessage]storedRetry, len(q.failed))
	for m := range q.failed {
		own[m] = m.retry.stored()
	}
	q.mu.Unlock()
	for m, r := range own { // hashing the bodies needs no lock
		all[m.recordID()] = r
	}
	return all, true
}

// loadCounts reads what an earlier consumer has left.
func (s *strictDispatcher) loadCounts() {
	if s.crashes.recorder == nil {
		return
	}
	inherited := map[string]storedRetry{}
	err := s.crashes.rewriteRecord(func(entries map[string]crashEntry) { // an old count of crashes must still be judged
		for id, e := range entries {
			if e.Retry != nil && e.Retry.isValid() && time.Since(e.Retry.Due) < crashEntryLifetime {
				inherited[id] = *e.Retry
			}
		}
	})
	s.queue.mu.Lock()
	defer s.queue.mu.Unlock()
	s.queue.inherited = inherited
	s.queue.hasUnsaved = s.queue.hasUnsaved || err != nil && len(inherited) > 0 // it was read, but not written back
}

// startSavingCounts saves the counts at intervals until ctx ends. The function that it returns saves them a last time.
func (s *strictDispatcher) startSavingCounts(ctx context.Context) (finish func()) {
	if s.crashes.recorder == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	isAllowed := make(chan bool, 1)
	s.consumer.wg.Go(func() {
		allowed := true
		for allowed && wait.Sleep(ctx, countsSaveInterval) {
			allowed = s.saveCounts()
		}
		isAllowed <- allowed
	})
	return func() {
		cancel()
		if <-isAllowed && s.session.driver.Err() == nil {
			s.saveCounts()
		}
	}
}

// saveCounts replaces the counts in the record. It reports false if the broker will never allow that.
func (s *strictDispatcher) saveCounts() (isAllowed bool) {
	all, hasChanged := s.queue.takeUnsaved()
	if !hasChanged {
		return true
	}
	err := s.crashes.updateRecord(func(entries map[string]crashEntry) {
		for id, e := range entries {
			e.Retry = nil
			entries[id] = e
		}
		for id, r := range all {
			entries[id] = crashEntry{Unfinished: entries[id].Unfinished, At: time.Now(), Retry: &r}
		}
	})
	if broker.Permanent(err) {
		s.consumer.emit(Event{Kind: EventWarning, Err: err, Text: "the attempts of waiting messages cannot be recorded, so a deploy starts them again"})
		return false
	}
	if err != nil {
		s.queue.mu.Lock()
		s.queue.hasUnsaved = true
		s.queue.mu.Unlock()
	}
	return true
}
