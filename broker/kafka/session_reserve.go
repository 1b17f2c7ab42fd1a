package kafka

// To count crashes, a session commits each delivery before its handler starts. The count is in a partition's ledger. So
// a new record would wait for a commit. While records keep arriving and none waits, the session therefore reserves the
// offsets that come next: it spends its unused prefetch on them, and commits their first delivery in advance. Their
// records then start at once, and many share one commit.
//
// Only a first delivery is reserved, so crashes cannot add up against a record that has not arrived.

import (
	"math"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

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
	behind := func(p *partition) bool { return p.kind == appTopic && len(p.waiting) > 0 }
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
	for _, e := range p.claim(free, ledgerRoom(s.commits.metadataLimit), func(e *entry) choice {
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
	isFirstDelivery := d.counted.deliveries == 1 && d.partition.kind == appTopic
	// A consumer with StrictOrder starts the next record of the key only after this commit.
	return reserving && isFirstDelivery && !s.sub.StrictOrder
}
