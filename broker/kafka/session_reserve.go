package kafka

// A delivery is committed before its handler starts. While records keep arriving and none waits, a session spends its unused
// prefetch on the offsets that come next: their records then start at once, and many share one commit.
//
// Only a first delivery is reserved, so crashes cannot add up against a record that has not arrived.

import (
	"math"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

const (
	// reserveLinger is how long a commit waits when no record waits for it.
	reserveLinger = 100 * time.Millisecond

	// A session reserves once records have come minArrivals times within about trafficWindow. With fewer, commits are cheap.
	trafficWindow = 2 * time.Second
	minArrivals   = 8
)

// reservation has the ends of the ranges, from a partition's next offset on, that count one delivery.
type reservation struct {
	inherited int64 // from a member that died, and may have run these records
	wanted    int64 // in the last commit that was sent
	usable    int64 // whether or not that commit arrives
	renewAt   int64

	records recentCount
}

// recentCount is about the sum of the last trafficWindow.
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
	allowed  bool
	active   bool // the last commit has reserved, so no record waits for a free slot
	arrivals recentCount
}

var _ optional.Reserver = (*session)(nil)

// AllowReservations implements [optional.Reserver].
func (s *session) AllowReservations() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reserver.allowed = true
}

// The session's lock is held in the rest of this file.

// reserve divides the unused prefetch among the partitions: one offset for each that has traffic, and the rest by how much.
func (s *session) reserve(now time.Time) {
	r := &s.reserver
	free := s.freeSlots()
	behind := func(p *partition) bool { return p.kind == foreignTopic && len(p.waiting) > 0 }
	r.active = r.allowed && free > 0 && r.arrivals.value(now) >= minArrivals && !slices.ContainsFunc(s.assigned.partitions, behind)
	if !r.active {
		for _, p := range s.assigned.partitions {
			p.reserve(0)
		}
		return
	}
	s.commits.wakeBy(now.Add(trafficWindow)) // to give them up when the traffic ends
	demands := make([]int, len(s.assigned.partitions))
	total := 0
	for i, p := range s.assigned.partitions {
		demands[i] = p.demand(now, ledgerRoom(s.commits.metadataLimit))
		if free == 0 {
			demands[i] = 0
		}
		free -= min(demands[i], 1)
		total += demands[i]
	}
	for i, p := range s.assigned.partitions {
		p.reserve(min(demands[i], 1+min(free, total)*demands[i]/max(total, 1)))
	}
}

// demand returns how many reserved offsets p could use.
func (p *partition) demand(now time.Time, room int) int {
	if used, _ := p.ledgerSize(); used > room || p.revoking || len(p.expected) > 0 {
		return 0
	}
	return min(int(math.Round(p.reservation.records.value(now))), maxOpenRecords)
}

// reserve makes the next commit reserve n offsets, or keep nearly as many.
func (p *partition) reserve(n int) {
	r := &p.reservation
	left := int(max(r.wanted-p.next, 0))
	if !p.changed && left <= n && 4*left >= 3*n {
		return
	}
	r.wanted = p.next + int64(n)
	r.usable = min(r.usable, r.wanted)
	r.renewAt = r.wanted - int64(n/4) + 1 // a small reservation is not worth a commit of its own
	p.changed = true
}

// noteArrival counts n fetched records of a source partition whose log ends at end.
func (s *session) noteArrival(p *partition, n int, end int64, now time.Time) {
	s.reserver.arrivals.add(1, now)
	p.reservation.records.add(n, now)
	p.reservation.inherited = min(p.reservation.inherited, end) // nobody has run a record that is not written yet
}

// claimReserved hands out the waiting records whose delivery is committed already.
func (s *session) claimReserved(p *partition, now time.Time) {
	if len(p.waiting) == 0 || p.reservation.usable <= p.next {
		return
	}
	if slices.ContainsFunc(s.claimed, func(d *delivery) bool { return d.partition == p }) {
		return // earlier records wait for their commit
	}
	free := max(s.freeSlots()-s.settling, 0) // the caller still counts those that are settling
	for _, e := range p.claim(free, ledgerRoom(s.commits.metadataLimit), func(e *entry) choice {
		if p.hasReserved(e) && s.choose(p, e, now) == take {
			return take
		}
		return stop
	}) {
		d := s.newDelivery(p, e)
		d.decode()
		s.unread = append(s.unread, d)
	}
	s.broadcast()
	if p.next >= p.reservation.renewAt {
		s.commits.within(0)
	}
	s.commits.within(reserveLinger)
}

func (p *partition) hasReserved(e *entry) bool {
	return e.deliveries == 0 && p.next <= e.offset && e.offset < p.reservation.usable
}

// mayLinger reports whether the commit of d's acknowledgement can wait. A strict consumer needs it for the next record of the key.
// A record with a crash must not get another one after it has succeeded.
func (d *delivery) mayLinger() bool {
	s := d.session
	return s.reserver.active && s.prefetch > 0 && !s.sub.StrictOrder && d.counted.deliveries == 1 && d.partition.kind == foreignTopic
}
