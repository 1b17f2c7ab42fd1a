package kafka

// Any member may happen to own the partition in which a copy waits. When the copy is due, it should not run at the same
// time as another record of its key. So it is forwarded to the member that owns its home, the partition of the source
// topic from which it came. The session finds that member by asking the group's coordinator.
//
// Forwarding publishes the copy again, and then settles the record that it was read from (the original) in the ledger.
// The ledger's count of its deliveries is how crashes are detected.

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

const (
	// headerDeliveries carries the count of deliveries from one ledger to the next, so that forwarding does not erase a
	// copy's crashes.
	headerDeliveries = envelopePrefix + "deliveries"

	// forwardWindow is the most copies that are forwarded and whose originals are not yet committed. A crash repeats up
	// to that many.
	forwardWindow = 100

	// routesInterval is the least time between two questions to the coordinator.
	routesInterval = 200 * time.Millisecond
)

// forwarder moves each due copy to a retry partition of the member that owns its home. It uses no prefetch and counts no
// delivery, so a busy or paused member keeps no other waiting.
type forwarder struct {
	session *session
	wake    signal

	// The session's lock guards these.
	routes          routes // who owns which partition
	stopped         bool
	turn            int         // rotates the first partition, so that a full one cannot starve the others
	unreachableHome partitionID // see forwardRound; runsHere sets it, and cannot warn under the lock

	unreadSince map[string]time.Time // by source topic: since when its copies wait, because no member reads it
}

// forwardedCopy is a copy on its way.
type forwardedCopy struct {
	from  *partition
	entry *entry      // the original's state in from
	raw   *kgo.Record // the original
	out   *kgo.Record // what is published

	err       error
	neverFits bool // it is too large for the target topic, whose limit could not be raised; so it runs here
}

// forwardRound is what one pass over the buffers has found.
type forwardRound struct {
	copies          []*forwardedCopy
	nextDue         time.Time   // when to look again: when the next copy is due, or in a second at the latest
	ownerUnknown    bool        // the owner of some due copy is not known yet
	unreachableHome partitionID // the home of a copy that had to run here, because its owner cannot be reached
	unreadTopic     string      // a topic whose copies wait, because no member reads it
}

// run forwards copies as they fall due, until the session ends.
func (f *forwarder) run() {
	s := f.session
	var askedAt time.Time
	for s.ctx.Err() == nil {
		round := f.collect(time.Now())
		if round.unreachableHome.topic != "" {
			s.notices.warn("copies from partition %v may run beside other records of their keys, because its owner has no partition of topic %s: "+
				"it uses another client, or that topic has fewer partitions than the group has members", round.unreachableHome, s.topology.own[retryTopic].name)
		}
		if round.ownerUnknown && round.unreadTopic != "" { // unreadTopic alone may be out of date
			s.notices.warn("no member of the group reads topic %s, so its copies are parked after %v", round.unreadTopic, max(s.sub.Hold, s.outageTimeout()))
		}
		if round.ownerUnknown && time.Since(askedAt) >= routesInterval && len(round.copies) == 0 { // ask when there is nothing to forward
			f.readRoutes()
			askedAt = time.Now()
			continue
		}
		if len(round.copies) > 0 {
			f.forward(round.copies)
			continue
		}
		pause := time.Until(round.nextDue)
		if round.ownerUnknown {
			pause = min(pause, routesInterval)
		}
		select {
		case <-f.wake:
		case <-time.After(pause):
		case <-s.Done():
		}
	}
}

// stop lets no further round begin.
func (f *forwarder) stop() {
	f.session.mu.Lock()
	defer f.session.mu.Unlock()
	f.stopped = true
}

// readRoutes asks the coordinator who owns which partition. After a failure no owner is known: copies wait for the next
// try, or run here if the coordinator refuses for good. It then asks for a commit, because a session picks the records
// that it will run as a part of each commit.
func (f *forwarder) readRoutes() {
	s := f.session
	retry := s.topology.own[retryTopic].name
	members, err := s.broker.cluster.describeMembers(s.ctx, s.topology.group)
	if err != nil && s.ctx.Err() == nil {
		s.notices.warn("cannot find out which members should get the due copies: %v", err)
	}
	s.mu.Lock()
	f.routes = newRoutes(members, s.member.id, retry)
	f.routes.refused = broker.Permanent(err)
	s.commits.dueNow()
	s.mu.Unlock()
}

// collect takes the due copies that belong to other members out of their buffers. If there are any, the caller must
// call forward. Until that ends, they count as one settlement under way (s.settling), for which Close waits.
func (f *forwarder) collect(now time.Time) forwardRound {
	s := f.session
	s.mu.Lock()
	defer s.mu.Unlock()
	round := forwardRound{nextDue: now.Add(time.Second), unreachableHome: f.unreachableHome}
	f.unreachableHome = partitionID{}
	for topic, since := range f.unreadSince {
		if now.Sub(since) > s.outageTimeout()/2 { // longer than a rebalance, which may explain a shorter wait
			round.unreadTopic = topic
		}
	}
	// A member that was dropped from the group, or may have been, must leave its partitions to their new owners.
	if f.stopped || s.member.lost || !now.Before(s.member.validUntil) {
		return round
	}
	var ready []*partition
	for _, p := range s.assigned.partitions {
		if p.kind != appTopic && len(p.waiting) > 0 { // a retry or hold partition with buffered copies
			ready = append(ready, p)
		}
	}
	f.turn++
	for i := range ready {
		f.collectFrom(ready[(f.turn+i)%len(ready)], now, &round)
	}
	if len(round.copies) > 0 {
		s.settling++
	}
	return round
}

// collectFrom adds p's due copies for other members to round, as far as forwardWindow and the size of p's ledger allow.
// It also notes in round what the other copies wait for. The session's lock is held.
func (f *forwarder) collectFrom(p *partition, now time.Time, round *forwardRound) {
	s := f.session
	taken := p.claim(forwardWindow-len(round.copies), ledgerRoom(s.commits.metadataLimit), func(e *entry) choice {
		if c := p.whenDue(e, now); c != take { // skip leaves e in the buffer, and stop also all later ones
			if e.due.After(now) && e.due.Before(round.nextDue) {
				round.nextDue = e.due
			}
			return c
		}
		r, _ := s.routeOf(p, e, now)
		round.ownerUnknown = round.ownerUnknown || r == routeUnknown
		switch {
		case r != routeForward:
			return skip
		case s.holds.awaitsLookAhead(p, now): // an operator may have removed this held copy
			return stop
		}
		return take
	})
	for _, e := range taken {
		e.deliveries-- // claim has counted a delivery, and forwarding is none
		_, to := s.routeOf(p, e, now)
		out := forwardedRecord(e, to)
		round.copies = append(round.copies, &forwardedCopy{from: p, entry: e, raw: e.raw, out: out})
		p.forwarding++ // a rebalance waits for these
	}
}

// forwardedRecord returns e's record for the partition to, with its count of deliveries if it has had any. It leaves
// out the delay, which would begin again from the new record's timestamp.
func forwardedRecord(e *entry, to partitionID) *kgo.Record {
	r := record{headers: e.raw.Headers}.without(func(name string) bool { return name == headerDelay })
	if e.state() > 0 { // it was delivered before
		r = r.with(headerDeliveries, e.deliveries)
	}
	return &kgo.Record{Topic: to.topic, Partition: to.index, Key: e.raw.Key, Value: e.raw.Value, Headers: r.headers}
}

// carriedCount returns the state in which a copy enters a ledger, from the header that forwardedRecord has added. If
// that is missing, or is no number of 16 bits, the copy counts as never delivered.
func carriedCount(raw *kgo.Record) openRecord {
	text, _ := lastHeader(raw.Headers, headerDeliveries)
	n, err := strconv.ParseUint(string(text), 10, 16)
	if err != nil {
		return openRecord{offset: raw.Offset}
	}
	return openRecord{offset: raw.Offset, deliveries: int(n), delivered: true}
}

// forward publishes the copies. It returns when the originals are settled and committed, or back in their buffers.
func (f *forwarder) forward(copies []*forwardedCopy) {
	s := f.session
	err := f.publish(copies)
	f.endHolds(copies)

	s.mu.Lock()
	for _, c := range copies {
		c.finish()
	}
	wanted := s.commits.begun + 1 // the number of the next commit, the first that has these settlements
	s.commits.dueNow()
	s.broadcast()
	s.mu.Unlock()
	_ = s.await(context.Background(), func() bool { return s.commits.confirmed >= wanted }) // or the session has ended

	s.mu.Lock()
	s.settling--
	s.broadcast()
	s.mu.Unlock()
	if err != nil && s.ctx.Err() == nil {
		s.notices.warn("a due copy could not be forwarded to the owner of its partition: %v", err)
		wait.Sleep(s.ctx, time.Second)
	}
}

// publish sends the copies, notes each outcome in its forwardedCopy, and returns the first error. If a copy is too
// large, it tries to raise the topic's limit for the next round.
func (f *forwarder) publish(copies []*forwardedCopy) (err error) {
	s := f.session
	b := s.broker
	outcomes := make([]func() error, len(copies))
	for i, c := range copies {
		// The leader is negative if the producer does not know the partition, which another member may have added.
		if leader, _, _ := b.producer.batched.PartitionLeader(c.out.Topic, c.out.Partition); leader < 0 {
			b.producer.batched.ForceMetadataRefresh()
		}
		outcomes[i] = b.producer.beginSend(s.ctx, c.out)
	}
	for i, c := range copies {
		c.err = outcomes[i]()
		// copyHeadroom leaves room for the headers that a copy may still get.
		c.neverFits = isTooLarge(c.err) && b.cluster.raiseMaxBytes(s.ctx, c.out.Topic, recordSize(c.out)+copyHeadroom) != nil
		err = cmp.Or(err, c.err)
	}
	return err
}

// endHolds removes the forwarded copies that came from a hold topic, and reports that their holds are over. That topic
// is compacted, so a tombstone removes a copy.
func (f *forwarder) endHolds(copies []*forwardedCopy) {
	s := f.session
	var tombstones []*kgo.Record
	for _, c := range copies {
		if c.err != nil || c.from.kind != holdTopic {
			continue
		}
		tombstones = append(tombstones, holdTombstone(c.raw))
		if id, ok := lastHeader(c.raw.Headers, broker.HeaderID); ok {
			s.notices.notify(broker.NoticeReturned, string(id))
		}
	}
	s.holds.warnIfListed(s.broker.producer.sendAll(tombstones)) // a copy without its tombstone is still listed as held
}

// finish settles the original, or returns it to its buffer if the copy has failed. The session's lock is held.
func (c *forwardedCopy) finish() {
	c.from.forwarding--
	if c.neverFits {
		c.entry.immovable = true
	}
	if c.err == nil {
		c.from.settle(c.entry)
	} else if slices.Contains(c.from.open, c.entry) { // a truncation of the log drops its entries from the ledger
		c.from.putBack(c.entry)
	}
}
