package kafka

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/driver/prefetch"
)

// Just before each commit, the session claims buffered records until its prefetch is full. A claim counts a delivery in
// the ledger, so that a crash is counted too. The consumer receives the record once that commit is confirmed.
//
// Records with one key run one after the other. So the session also keeps a few busy or slow keys from filling the
// prefetch, which would leave handlers idle. The holder of a key is its delivery that is received and not yet settled;
// s.keys has the holders.

// The session's lock is held in this section, except on entry to HasMessageWaitingForKey.

const (
	// minShare is the lowest limit on what one partition may claim in its turn. It keeps a commit from touching every
	// partition: the coordinator writes a record for each.
	minShare = 25

	// slowKeyAfter is how long records may fill the prefetch behind the holder of their key. The holder is then slow.
	slowKeyAfter = 250 * time.Millisecond

	// floodShare is the most deliveries of a key that has more records than its handler finishes in slowKeyAfter.
	floodShare = 8
)

// claim fills the prefetch, and notes whether records were short (starved) or plenty (backlogged). During a backlog,
// the session fetches less often, and publishes copies in batches. When the backlog ends, it ends both of these waits.
func (s *session) claim(now time.Time) {
	s.passSlowKeys(now)
	s.passFloods(now)
	s.reopenTails(now)
	choose := func(p *partition, e *entry) choice { return s.choose(p, e, now) }
	// Receive may set spreadKeys when all its records wait for their keys. It stays set while some key has too many.
	if s.spreadKeys && s.freeSlots() > 0 {
		s.spreadKeys = s.claimAcrossKeys(choose)
	}
	s.claimInTurn(choose) // any slots that are left go to records of any key
	s.starved = s.freeSlots() > 0
	s.foldStopped(now)
	s.watchCompaction(now)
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
	// Go on until all partitions in a row have had less than their share. A full share restarts the count.
	for exhausted := 0; exhausted < len(s.assigned.partitions) && s.freeSlots() > 0; {
		s.assigned.turn %= len(s.assigned.partitions)
		p := s.assigned.partitions[s.assigned.turn]
		s.assigned.turn++
		room := p.room(s.commits.metadataLimit) // in bytes; a partition claims no more than its commit can list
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
	d.claimedAt = s.commits.beganAt
	d.failure = e.failure
	if e.isEarly && e.due.After(d.claimedAt) {
		d.heldUntil = e.due
	}
	d.mustPark = p.parkReason(e)
	d.topic = cmp.Or(e.home.topic, p.topic) // only a copy has a home, the partition that the failed record came from
	s.deliveries.add(d)
	s.prefetchUsed++
	s.prefetchBytes += len(d.raw.Value)
	return d
}

// choose decides whether to claim a waiting record now. With skip, later records of the partition may pass it; with
// stop, they wait too. It schedules another try for a copy that is not due yet.
func (s *session) choose(p *partition, e *entry, now time.Time) choice {
	switch {
	case p.revoking: // the partition is going to another member
		return stop
	case s.notes.awaitsNotes(p, e, now): // they may set e.due
		return stop
	case e.due.After(now) && !e.isEarly && !e.waitsInConsumer():
		s.commits.wakeBy(e.due)
		return p.whenDue(e, now) // stop, or skip if a copy with a shorter delay may wait behind e
	case s.holds.awaitsLookAhead(p, now): // first check whether an operator has removed this held copy
		return stop
	case !s.runsHere(p, e, now): // the copy is forwarded, or waits until it is known where it should go
		return skip
	case s.isBlocked(p, e, now):
		return skip
	}
	if open, isFlood := s.floods[e.key]; isFlood {
		if open >= floodShare {
			return skip
		}
		s.floods[e.key]++
	}
	return take
}

// isBlocked reports whether e must wait for another record of its key that is slow, has failed, or is in pages.
func (s *session) isBlocked(p *partition, e *entry, now time.Time) bool {
	if blocker := p.blockers[e.key]; blocker != nil && blocker != e || p.paged.holdsBack(e) {
		return true
	}
	holder := s.keys[e.key]
	return holder != nil && holder.slow(now)
}

// isKeyBlocked reports whether a record of e's key is slow, or has failed.
func (s *session) isKeyBlocked(p *partition, e *entry, now time.Time) bool {
	return e.failure != nil || s.isBlocked(p, e, now)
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

// passFloods is passSlowKeys for a key whose calls are quick, but so many that they fill the prefetch while handlers are
// idle. Such a key gets only floodShare of the prefetch, until that is too little to keep its handler busy.
func (s *session) passFloods(now time.Time) {
	allWait := s.allWaitForKeys
	s.allWaitForKeys = false
	if !allWait && len(s.floods) == 0 {
		return
	}
	open := map[string]int{}
	for _, d := range s.deliveries {
		open[d.entry.key]++
	}
	maps.DeleteFunc(s.floods, func(key string, _ int) bool { return open[key] == 0 })
	surplus, seen := map[*delivery]bool{}, map[string]int{}
	for _, d := range slices.Concat(s.receivable, s.claimed) {
		key := d.entry.key
		if allWait && key != "" && open[key] > floodShare && now.Sub(d.claimedAt) >= slowKeyAfter {
			s.floods[key] = 0
		}
		if _, isFlood := s.floods[key]; isFlood {
			if seen[key]++; seen[key] > floodShare {
				surplus[d] = true
				open[key]--
			}
		}
	}
	for key := range s.floods {
		s.floods[key] = open[key]
	}
	if len(surplus) > 0 {
		s.recall(func(d *delivery) bool { return surplus[d] })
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

// The consumer adapts the prefetch to the speed of its handlers. A record reaches a handler only after a commit has
// counted its delivery.

var (
	_ prefetch.Adaptive = (*session)(nil)
	_ prefetch.Resizer  = (*session)(nil)
)

// Link implements [prefetch.Adaptive]: it says what the prefetch must cover to keep the handlers busy. Here they wait
// for commits, not for fetches. Handlers and commits take turns, so the ceiling is twice the usual one.
func (s *session) Link() prefetch.Link {
	return prefetch.Link{RoundTrip: s.commits.roundTrips.Average(), Ceiling: 2 * prefetch.Max}
}

// Resize implements [prefetch.Resizer]. base limits the prefetch while its records take prefetch.MaxBytes or more.
func (s *session) Resize(size, base int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.prefetch > 0 {
		s.prefetch = size
		s.basePrefetch = base
		s.commits.schedule()
	}
}

// freeSlots is how many more records may be claimed. The lock is held.
func (s *session) freeSlots() int {
	size := s.prefetch
	if s.prefetchBytes >= prefetch.MaxBytes {
		size = min(size, s.basePrefetch)
	}
	return max(size-s.prefetchUsed, 0)
}

// To count crashes, a session commits each delivery before its handler starts. The count is in a partition's ledger. So
// a new record would wait for a commit. While records keep arriving and none waits, the session therefore reserves the
// offsets that come next: it spends its unused prefetch on them, and commits their first delivery in advance. Their
// records then start at once, and many share one commit.
//
// Only a first delivery is reserved, so crashes cannot add up against a record that has not arrived.

const (
	// reserveLinger is how long a commit waits when no record waits for it. A longer time saves commits, but leaves
	// more acknowledgements for a crash to lose.
	reserveLinger = 100 * time.Millisecond

	// A session reserves once fetches have brought records for a partition minArrivals times, in total, within about
	// trafficWindow. With fewer, commits are cheap.
	trafficWindow = 2 * time.Second
	minArrivals   = 8
)

// reservation has three ranges of a partition's reserved offsets. Each begins at partition.next, the first offset that
// the ledger does not cover, and ends before the offset in its field. So it is empty once next has got there.
type reservation struct {
	inherited int64 // from a member that died, and may have run these records
	wanted    int64 // in the last commit that was sent, which may be unconfirmed
	usable    int64 // confirmed, and not given up by a later commit
	renewAt   int64 // when partition.next gets here, a commit renews the reservation

	records recentCount // the partition's recent traffic
}

// recentCount is a sum that decays exponentially, and so is about that of the last trafficWindow.
type recentCount struct {
	sum float64
	at  time.Time
}

func (c *recentCount) value(now time.Time) float64 {
	return c.sum * math.Exp(-now.Sub(c.at).Seconds()/trafficWindow.Seconds())
}

func (c *recentCount) add(n int, now time.Time) {
	c.sum = c.value(now) + float64(n)
	c.at = now
}

// reserver has a session's part of the reservations. The session's lock guards it.
type reserver struct {
	allowed  bool        // the consumer has called AllowReservations
	active   bool        // the last commit has reserved, which it does only if no source record waits in a buffer
	arrivals recentCount // of batches of records, on all source partitions
}

var _ optional.Reserver = (*session)(nil)

// AllowReservations implements [optional.Reserver].
func (s *session) AllowReservations() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reserver.allowed = true
}

// The session's lock is held in the rest of this section.

// reserve decides what the commit that is being built reserves. It divides the unused prefetch among the partitions:
// one offset for each that has traffic, and the rest in proportion to their traffic.
func (s *session) reserve(now time.Time) {
	r := &s.reserver
	free := s.freeSlots()
	behind := func(p *partition) bool { return p.kind == appTopic && (len(p.waiting) > 0 || p.mayHaveTails()) }
	steady := r.allowed && free > 0 && r.arrivals.value(now) >= minArrivals
	r.active = steady && !slices.ContainsFunc(s.assigned.partitions, behind)
	if !r.active {
		for _, p := range s.assigned.partitions {
			p.reserve(0)
		}
		return
	}
	s.commits.wakeBy(now.Add(trafficWindow)) // a commit then gives the reservations up, if the traffic has ended
	// First give one offset to each partition with a demand, as far as the free slots go.
	demands := make([]int, len(s.assigned.partitions))
	total := 0
	for i, p := range s.assigned.partitions {
		demands[i] = p.demand(now, ledgerRoom(s.commits.metadataLimit))
		if free == 0 { // the slots have run out, so this partition gets none
			demands[i] = 0
		}
		free -= min(demands[i], 1)
		total += demands[i]
	}
	// Then share out the slots that are left.
	for i, p := range s.assigned.partitions {
		extra := min(free, total) * demands[i] / max(total, 1) // max avoids a division by zero
		p.reserve(min(demands[i], 1+extra))
	}
}

// demand returns how many reserved offsets p could use: as many as it has recently had records, up to what a ledger can
// reserve. That is none if its ledger needs more than room bytes, if it is being revoked, or if unsettled records of an
// earlier owner are still to be read (p.expected).
func (p *partition) demand(now time.Time, room int) int {
	if used, _ := p.ledgerSize(); used > room || p.revoking || len(p.expected) > 0 {
		return 0
	}
	return min(int(math.Round(p.reservation.records.value(now))), maxOpenRecords)
}

// reserve makes the next commit reserve n offsets. But a partition that needs no commit otherwise keeps what is left of
// its reservation, if that is between three quarters of n and n.
func (p *partition) reserve(n int) {
	r := &p.reservation
	left := int(max(r.wanted-p.next, 0))
	closeEnough := left <= n && 4*left >= 3*n
	if !p.changed && closeEnough {
		return
	}
	r.wanted = p.next + int64(n)
	r.usable = min(r.usable, r.wanted) // it shrinks at once, and grows when the commit is confirmed
	// Renew in the last quarter. For fewer than four offsets renewAt is wanted+1, which reserved records do not reach:
	// so few are not worth a commit of their own.
	r.renewAt = r.wanted - int64(n/4) + 1
	p.changed = true
}

// noteArrival counts n fetched records of a source partition whose log ends at end.
func (s *session) noteArrival(p *partition, n int, end int64, now time.Time) {
	s.reserver.arrivals.add(1, now)
	p.reservation.records.add(n, now)
	// The earlier owner cannot have run a record that is not written yet, so such records get no crash counted.
	p.reservation.inherited = min(p.reservation.inherited, end)
}

// claimReserved hands out p's buffered records whose delivery is committed already, up to the first that must wait.
func (s *session) claimReserved(p *partition, now time.Time) {
	if len(p.waiting) == 0 || p.reservation.usable <= p.next {
		return
	}
	if slices.ContainsFunc(s.claimed, func(d *delivery) bool { return d.partition == p }) {
		return // earlier records wait for their commit
	}
	// A settled record has freed its slot here, but the consumer counts it until the settlement is confirmed.
	free := max(s.freeSlots()-s.settling, 0)
	for _, e := range p.claim(free, p.room(s.commits.metadataLimit), func(e *entry) choice {
		if p.hasReserved(e) && s.choose(p, e, now) == take { // choose applies the rules for any record
			return take
		}
		return stop
	}) {
		d := s.newDelivery(p, e)
		d.decode() // builds the message
		s.receivable = append(s.receivable, d)
	}
	s.broadcast()
	if p.next >= p.reservation.renewAt {
		s.commits.dueNow()
	}
	s.commits.dueWithin(reserveLinger) // it has no effect after dueNow
}

// hasReserved reports whether a confirmed reservation covers e's next delivery. That must be its first, and e must not
// be in the ledger yet.
func (p *partition) hasReserved(e *entry) bool {
	return e.deliveries == 0 && p.next <= e.offset && e.offset < p.reservation.usable
}

// mayLinger reports whether the commit of d's acknowledgement can wait for reserveLinger. If the process dies
// meanwhile, the record has a crash counted although it has succeeded.
func (d *delivery) mayLinger() bool {
	s := d.session
	reserving := s.reserver.active && s.prefetch > 0 // the prefetch is 0 while the session is paused
	// That is harmless once, but crashes add up. So exclude a record that may have one counted already: a redelivery,
	// or the copy of a failed record.
	isFirstDelivery := d.counted.deliveries == 1 && d.partition.kind == appTopic && d.failure == nil
	// A consumer with StrictOrder starts the next record of the key only after this commit.
	return reserving && isFirstDelivery && !s.sub.StrictOrder
}
