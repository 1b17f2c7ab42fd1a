package kafka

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
	// headerDeliveries carries the ledger's count of a forwarded copy that was delivered before.
	headerDeliveries = envelopePrefix + "deliveries"

	// forwardWindow is the most copies that are forwarded and not yet committed. A crash repeats up to that many.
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
	routes  routes
	stopped bool
	turn    int         // a full partition must not starve the others
	noWay   partitionID // the home of a copy that had to run here, until that is reported

	unreadSince map[string]time.Time // see routeUnread
}

// forwardedCopy is a copy on its way.
type forwardedCopy struct {
	from  *partition
	entry *entry
	raw   *kgo.Record
	out   *kgo.Record

	err       error
	neverFits bool // the retry topic has no room, so it runs here
}

// forwardRound is what one look at the buffers has found.
type forwardRound struct {
	copies  []*forwardedCopy
	nextDue time.Time
	unknown bool // see routeUnknown
	noWay   partitionID
	unread  string // a topic whose copies wait, because no member reads it
}

func (f *forwarder) run() {
	s := f.session
	var askedAt time.Time
	for s.ctx.Err() == nil {
		round := f.collect(time.Now())
		if round.noWay.topic != "" {
			s.notices.warn("copies from partition %v may run beside other records of their keys, because its owner has no partition of topic %s: "+
				"it uses another client, or that topic has fewer partitions than the group has members", round.noWay, s.topology.own[retryTopic].name)
		}
		if round.unknown && round.unread != "" {
			s.notices.warn("no member of the group reads topic %s, so its copies are parked after %v", round.unread, max(s.sub.Hold, s.patience()))
		}
		if round.unknown && time.Since(askedAt) >= routesInterval && len(round.copies) == 0 {
			f.readRoutes()
			askedAt = time.Now()
			continue
		}
		if len(round.copies) > 0 {
			f.forward(round.copies)
			continue
		}
		pause := time.Until(round.nextDue)
		if round.unknown {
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
	s.commits.within(0)
	s.mu.Unlock()
}

func (f *forwarder) collect(now time.Time) forwardRound {
	s := f.session
	s.mu.Lock()
	defer s.mu.Unlock()
	round := forwardRound{nextDue: now.Add(time.Second), noWay: f.noWay}
	f.noWay = partitionID{}
	for topic, since := range f.unreadSince {
		if now.Sub(since) > s.patience()/2 { // longer than a rebalance
			round.unread = topic
		}
	}
	if f.stopped || s.member.lost || !now.Before(s.member.validUntil) {
		return round
	}
	var ready []*partition
	for _, p := range s.assigned.partitions {
		if p.kind != foreignTopic && len(p.waiting) > 0 {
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

func (f *forwarder) collectFrom(p *partition, now time.Time, round *forwardRound) {
	s := f.session
	taken := p.claim(forwardWindow-len(round.copies), ledgerRoom(s.commits.metadataLimit), func(e *entry) choice {
		if c := p.whenDue(e, now); c != take {
			if e.due.After(now) && e.due.Before(round.nextDue) {
				round.nextDue = e.due
			}
			return c
		}
		r, _ := s.routeOf(p, e, now)
		round.unknown = round.unknown || r == routeUnknown
		switch {
		case r != routeForward:
			return skip
		case s.holds.mustCheck(p, now):
			return stop
		}
		return take
	})
	for _, e := range taken {
		e.deliveries-- // claim has counted one
		_, to := s.routeOf(p, e, now)
		out := forwardedRecord(e, to)
		round.copies = append(round.copies, &forwardedCopy{from: p, entry: e, raw: e.raw, out: out})
		p.forwarding++
	}
}

func forwardedRecord(e *entry, to partitionID) *kgo.Record {
	r := record{headers: e.raw.Headers}.without(func(name string) bool { return name == headerDelay })
	if e.state() > 0 {
		r = r.with(headerDeliveries, e.deliveries)
	}
	return &kgo.Record{Topic: to.topic, Partition: to.index, Key: e.raw.Key, Value: e.raw.Value, Headers: r.headers}
}

// carriedCount returns the state in which a copy enters a ledger.
func carriedCount(raw *kgo.Record) openRecord {
	text, _ := lastHeader(raw.Headers, headerDeliveries)
	n, err := strconv.ParseUint(string(text), 10, 16)
	if err != nil {
		return openRecord{offset: raw.Offset}
	}
	return openRecord{offset: raw.Offset, deliveries: int(n), delivered: true}
}

// forward returns when the originals are settled and committed, or back in their buffers.
func (f *forwarder) forward(copies []*forwardedCopy) {
	s := f.session
	err := f.publish(copies)
	f.endHolds(copies)

	s.mu.Lock()
	for _, c := range copies {
		c.finish()
	}
	wanted := s.commits.begun + 1
	s.commits.within(0)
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

// publish notes each outcome, and returns one of the errors.
func (f *forwarder) publish(copies []*forwardedCopy) (err error) {
	s := f.session
	b := s.broker
	outcomes := make([]func() error, len(copies))
	for i, c := range copies {
		if leader, _, _ := b.producer.batched.PartitionLeader(c.out.Topic, c.out.Partition); leader < 0 {
			b.producer.batched.ForceMetadataRefresh() // another member has added it
		}
		outcomes[i] = b.producer.beginSend(s.ctx, c.out)
	}
	for i, c := range copies {
		c.err = outcomes[i]()
		c.neverFits = isTooLarge(c.err) && b.cluster.raiseMaxBytes(s.ctx, c.out.Topic, recordSize(c.out)+copyHeadroom) != nil
		err = cmp.Or(err, c.err)
	}
	return err
}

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
	s.holds.warnIfListed(s.broker.producer.sendAll(tombstones))
}

// finish needs the session's lock.
func (c *forwardedCopy) finish() {
	c.from.forwarding--
	if c.neverFits {
		c.entry.immovable = true
	}
	if c.err == nil {
		c.from.settle(c.entry)
	} else if slices.Contains(c.from.open, c.entry) { // unless the log was truncated meanwhile
		c.from.putBack(c.entry)
	}
}
