package kafka

// Just before each commit, the session claims buffered records until its prefetch is full. A claim counts a delivery in
// the ledger, so that a crash is counted too. The consumer receives the record once that commit is confirmed.
//
// Records with one key run one after the other. So the session also keeps a few busy or slow keys from filling the
// prefetch, which would leave handlers idle. The holder of a key is its delivery that is received and not yet settled;
// s.keys has the holders.

import (
	"cmp"
	"slices"
	"time"
)

// The session's lock is held in this section, except on entry to HasMessageWaitingForKey.

const (
	// minShare is the lowest limit on what one partition may claim in its turn. It keeps a commit from touching every
	// partition: the coordinator writes a record for each.
	minShare = 25

	// slowKeyAfter is how long records may fill the prefetch behind the holder of their key. The holder is then slow.
	slowKeyAfter = 250 * time.Millisecond
)

// claim fills the prefetch, and notes whether records were short (starved) or plenty (backlogged). During a backlog,
// the session fetches less often, and publishes copies in batches. When the backlog ends, it ends both of these waits.
func (s *session) claim(now time.Time) {
	s.passSlowKeys(now)
	choose := func(p *partition, e *entry) choice { return s.choose(p, e, now) }
	// Receive may set spreadKeys when all its records wait for their keys. It stays set while some key has too many.
	if s.spreadKeys && s.freeSlots() > 0 {
		s.spreadKeys = s.claimAcrossKeys(choose)
	}
	s.claimInTurn(choose) // any slots that are left go to records of any key
	s.starved = s.freeSlots() > 0
	wasBacklogged := s.backlogged
	paused := s.prefetch == 0
	s.backlogged = !paused && !s.starved && s.hasReadAhead() // the buffers hold many times the prefetch
	if wasBacklogged && !s.backlogged {
		s.fetchNow.raise()
		s.copies.flushEarly()
	}
}

// claimAcrossKeys claims only a few records of each key, and reports whether it has skipped any for that reason.
func (s *session) claimAcrossKeys(choose func(*partition, *entry) choice) (skipped bool) {
	open := make(map[string]int, len(s.deliveries)) // the number of unsettled deliveries, by key
	for _, d := range s.deliveries {
		open[d.entry.key]++
	}
	// First take two of each key: one to run, and one to be ready. If the keys are too few to fill the prefetch, take
	// up to eight.
	for _, perKey := range []int{2, 8} {
		s.claimInTurn(func(p *partition, e *entry) choice {
			if c := choose(p, e); c != take || e.key == "" { // records without a key do not wait for each other
				return c
			}
			if open[e.key] >= perKey {
				skipped = true
				return skip
			}
			open[e.key]++
			return take
		})
	}
	return skipped
}

// claimInTurn takes a share from each partition, until the prefetch is full or choose takes no more.
func (s *session) claimInTurn(choose func(*partition, *entry) choice) {
	withRecords := 0
	for _, p := range s.assigned.partitions {
		withRecords += min(len(p.waiting), 1) // counts the partitions that have any
	}
	share := max(minShare, s.prefetch/max(withRecords, 1))
	room := ledgerRoom(s.commits.metadataLimit) // in bytes; a partition claims no more than its ledger can list
	// Go on until all partitions in a row have had less than their share. A full share restarts the count.
	for exhausted := 0; exhausted < len(s.assigned.partitions) && s.freeSlots() > 0; {
		s.assigned.turn %= len(s.assigned.partitions)
		p := s.assigned.partitions[s.assigned.turn]
		s.assigned.turn++
		entries := p.claim(min(share, s.freeSlots()), room, func(e *entry) choice { return choose(p, e) })
		for _, e := range entries {
			s.claimed = append(s.claimed, s.newDelivery(p, e))
		}
		if len(entries) == share { // it may have more
			exhausted = 0
		} else {
			exhausted++
		}
	}
}

// newDelivery gives a claimed record its slot of the prefetch.
func (s *session) newDelivery(p *partition, e *entry) *delivery {
	d := &delivery{session: s, partition: p, entry: e, raw: e.raw, counted: e.openRecord, flow: s.flow}
	d.topic = cmp.Or(e.home.topic, p.topic) // only a copy has a home, the partition that the failed record came from
	s.deliveries.add(d)
	s.prefetchUsed++
	s.prefetchBytes += len(d.raw.Value)
	return d
}

// choose decides whether to claim a waiting record now. With skip, later records of the partition may pass it; with
// stop, they wait too. It schedules another try for a copy that is not due yet.
func (s *session) choose(p *partition, e *entry, now time.Time) choice {
	switch holder := s.keys[e.key]; {
	case p.revoking: // the partition is going to another member
		return stop
	case e.due.After(now):
		s.commits.wakeBy(e.due)
		return p.whenDue(e, now) // stop, or skip if a copy with a shorter delay may wait behind e
	case s.holds.awaitsLookAhead(p, now): // first check whether an operator has removed this held copy
		return stop
	case !s.runsHere(p, e, now): // the copy is forwarded, or waits until it is known where it should go
		return skip
	case holder != nil && holder.slow(now):
		return skip
	}
	return take
}

// passSlowKeys takes back the records that wait behind a slow one of their key, so that other keys get the prefetch. It
// also starts to time each delivery (the holder of its key) behind which a record waits.
func (s *session) passSlowKeys(now time.Time) {
	found := false
	for _, d := range s.receivable {
		holder := s.keys[d.entry.key]
		if holder == nil {
			continue
		}
		if holder.slowAt.IsZero() {
			holder.slowAt = now.Add(slowKeyAfter)
		}
		if holder.slow(now) {
			found = true
		} else {
			s.commits.wakeBy(holder.slowAt)
		}
	}
	if found {
		s.recall(func(d *delivery) bool {
			holder := s.keys[d.entry.key]
			return d.unreceived() && holder != nil && holder.slow(now)
		})
	}
}

// recall returns the deliveries that selected accepts to their partitions' buffers, and takes them off the ledger's
// count. To keep the order, if selected accepts a delivery, it must also accept all later ones of its key that are not
// received.
func (s *session) recall(selected func(*delivery) bool) {
	for _, d := range slices.Backward(s.deliveries) { // backward, because d.finish removes d from s.deliveries
		if !selected(d) {
			continue
		}
		if d.state != stateStarted { // a handler that runs keeps its key
			d.freeKey()
		}
		d.finish(stateRecalled)
		d.entry.deliveries--
		d.partition.putBack(d.entry)
		d.partition.changed = true // so that the next commit has its ledger
		s.commits.dueNow()
	}
	recalled := func(d *delivery) bool { return d.state == stateRecalled }
	s.claimed = slices.DeleteFunc(s.claimed, recalled)
	s.receivable = slices.DeleteFunc(s.receivable, recalled)
}

// HasMessageWaitingForKey implements the KeyOrderer of internal/driver/optional.
func (s *session) HasMessageWaitingForKey() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.receivable, func(d *delivery) bool { return s.keys[d.entry.key] != nil })
}
