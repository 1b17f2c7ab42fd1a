package kafka

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// Any member may happen to own the partition in which a copy waits. When the copy is due, it should not run at the same
// time as another record of its key. So it is forwarded to the member that owns its home, the partition of the source
// topic from which it came. The session finds that member by asking the group's coordinator.
//
// Forwarding publishes the copy again, and then settles the record that it was read from (the original) in the ledger.
// The ledger's count of its deliveries is how crashes are detected.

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

// The zero partitionID as a home means that any member may run the record.

// headerHome has a home as TOPIC/PARTITION, on a copy whose home is not where the record was first read
// ([HeaderPosition]). The partition may be partitionByKey, which leaves the choice to the partitioner.
const headerHome = dlqformat.KafkaHomeHeader

func (id partitionID) String() string { return id.topic + "/" + strconv.Itoa(int(id.index)) }

// parsePartition reads the TOPIC/PARTITION at the start of text. Without a number, the index is partitionByKey.
func parsePartition(text string) partitionID {
	topic, rest, _ := strings.Cut(text, "/")
	number, _, _ := strings.Cut(rest, "/")
	if number == "" { // as for each published record; ParseInt would allocate an error
		return partitionID{topic, partitionByKey}
	}
	index, err := strconv.ParseInt(number, 10, 32)
	if err != nil {
		index = partitionByKey
	}
	return partitionID{topic, int32(index)}
}

// homeOf finds the home of a copy that was read from the topic in. If the headers name no partition that exists, the
// key chooses one. If this member does not read the source topic, the home is returned as the headers have it. The
// session's lock is held.
func (s *session) homeOf(raw *kgo.Record, in *consumedTopic) partitionID {
	kind := in.kind
	home := partitionID{in.copiesOf, partitionByKey}
	// The first header that names a suitable source topic wins. HeaderExchange has only the topic.
	for _, header := range []string{headerHome, HeaderPosition, broker.HeaderExchange} {
		text, _ := lastHeader(raw.Headers, header)
		id := parsePartition(string(text))
		anyTopicSuits := in.copiesOf == groupTopics && id.topic != "" // the group reads a list of topics, which share this one
		if id.topic == in.copiesOf || anyTopicSuits {
			home = id
			break
		}
	}
	partitions := s.topology.consumed.sourcePartitions(home.topic)
	partitionExists := home.index >= 0 && int(home.index) < partitions
	if partitions == 0 || partitionExists {
		return home
	}
	key := originalKey(raw, kind)
	if key == nil {
		key = append([]byte{}, raw.Key...) // a nil key would get a random partition, and all members must agree
	}
	byKey := partitioner(s.broker.conf.Partitioner).ForTopic(home.topic)
	home.index = int32(byKey.Partition(&kgo.Record{Key: key, Partition: partitionByKey}, partitions))
	return home
}

// addRecord buffers a fetched record. For a copy it also notes the home, and wakes the goroutine that forwards copies
// to the owners of their homes. The session's lock is held.
func (s *session) addRecord(p *partition, raw *kgo.Record, now time.Time) {
	e := p.add(raw, s.orderKey(raw, p.kind), now)
	switch {
	case e == nil:
	case p.kind != appTopic:
		e.home = s.homeOf(raw, s.topology.consumed[p.topic])
		s.forwarder.wake.raise()
	case e.key == "" && len(raw.Key) > 0 && s.namedKey != "" && !s.broker.conf.Unordered:
		p.passing.add(e)
	}
}

// findHomesAgain recomputes the homes of the waiting copies when the session has got a new source topic. A copy may be
// from a deleted topic of that name, and name a partition that the new one lacks. The session's lock is held.
func (s *session) findHomesAgain() {
	for _, p := range s.assigned.partitions {
		if p.kind == appTopic {
			continue
		}
		for _, e := range p.waiting {
			e.home = s.homeOf(e.raw, s.topology.consumed[p.topic])
		}
	}
}

// retryLayout says what the partitions of a retry topic are for:
//
//	0              replays
//	1 to delays    copies that wait, one partition for each delay
//	the rest       due copies; the last is for partition 0 of the source, the one before it for partition 1, and so on
//
// Any copy is valid in any partition. So members that disagree about the layout can only make a copy late.
type retryLayout struct{ partitions, delays int }

// retryPartitions is the size of a full layout. A source with one partition has one owner, which gets the copies anyway.
func retryPartitions(delays, sourcePartitions int) int {
	if sourcePartitions <= 1 {
		return 1 + delays
	}
	return 1 + delays + sourcePartitions
}

// isDue reports whether a partition is for due copies.
func (l retryLayout) isDue(partition int32) bool { return int(partition) > l.delays }

// dueFor returns the partition for the due copies of a source partition, if the topic is large enough to have one.
func (l retryLayout) dueFor(source int32) (partition int32, ok bool) {
	partition = int32(l.partitions) - 1 - source
	return partition, l.isDue(partition)
}

// compare puts those partitions first in which a due copy is least likely to wait behind others: the due partitions
// from the last one down, then the one for replays, and then the delays from the shortest up.
func (l retryLayout) compare(a, b int32) int {
	if l.isDue(a) || l.isDue(b) {
		return cmp.Compare(b, a)
	}
	return cmp.Compare(a, b)
}

// choose picks one of a member's retry partitions for the due copies of a source partition.
func (l retryLayout) choose(owned []int32, source int32) int32 {
	if partition, ok := l.dueFor(source); ok && slices.Contains(owned, partition) {
		return partition
	}
	return slices.MinFunc(owned, l.compare)
}

// This section decides whether a due copy runs here, or to which retry partition it is forwarded.

// routesMaxAge is how long the coordinator's answer is used. It bounds how long copies go to a former owner, who
// forwards them again.
const routesMaxAge = time.Second

// routes is what the group's coordinator last said about the owners of partitions.
type routes struct {
	readAt   time.Time
	owners   map[partitionID]memberInfo // of the other members' partitions
	assigned int                        // how many partitions of the session's retry topic have an owner
	refused  bool                       // the question has failed for good, as without a grant
}

// newRoutes indexes members. self is this member's id, and retry the name of its retry topic.
func newRoutes(members groupMembers, self, retry string) routes {
	r := routes{readAt: time.Now(), owners: map[partitionID]memberInfo{}}
	for _, m := range members {
		r.assigned += len(m.assigned[retry])
		if m.id == self { // the session knows its own partitions better
			continue
		}
		for topic, partitions := range m.assigned {
			for _, index := range partitions {
				r.owners[partitionID{topic, index}] = m
			}
		}
	}
	return r
}

// The session's lock is held in the rest of this section.

// retryLayout says what the partitions of a retry topic are for: replays, one for each retry delay (rung), and the rest
// for forwarded copies, which are due.
func (s *session) retryLayout(topic string) retryLayout {
	return retryLayout{s.topology.consumed[topic].partitions, len(s.sub.Rungs)}
}

// route is what a member does with a due record.
type route uint8

const (
	routeUnknown route = iota // it waits: its home is between two owners or has no reader, or the coordinator must be asked
	routeHere
	routeForward
	routeUnreachable // its home's owner is unknown for good, or has no retry partition; so it runs here
)

// routeOf decides what to do with the due record e of partition p. With routeForward it also returns where to. It
// updates forwarder.unreadSince, which times the topics whose copies nobody can take.
func (s *session) routeOf(p *partition, e *entry, now time.Time) (_ route, to partitionID) {
	if e.home == (partitionID{}) || e.immovable { // it is no copy, or is too large to be forwarded
		return routeHere, to
	}
	if home := s.assigned.partition(e.home); home != nil {
		return s.routeAtHome(p, home)
	}
	known := s.forwarder.routes
	if now.Sub(known.readAt) > routesMaxAge {
		return routeUnknown, to
	}
	// A negative index means that the home's partition is not known: this member does not read the topic, and so cannot
	// hash the key to one. Any reader of the topic can, so use the owner of partition 0.
	owner, hasOwner := known.owners[partitionID{e.home.topic, max(e.home.index, 0)}]
	if to, ok := s.retryPartitionOf(owner, e.home); ok { // not ok without an owner
		delete(s.forwarder.unreadSince, e.home.topic)
		return routeForward, to
	}
	if s.topology.consumed.sourcePartitions(e.home.topic) == 0 { // this member does not read the topic
		return s.routeUnread(e.home.topic, hasOwner, now)
	}
	// The owner cannot be reached now. Wait if a rebalance may change that. One is under way if only some retry
	// partitions have an owner, or if the coordinator has answered and the home has none.
	retryPartitionsMoving := known.assigned > 0 && known.assigned < s.retryLayout(s.topology.own[retryTopic].name).partitions
	betweenOwners := !hasOwner && !known.refused
	if betweenOwners || retryPartitionsMoving {
		return routeUnknown, to
	}
	return routeUnreachable, to
}

// routeAtHome routes a copy in partition p whose home this member owns. It runs here, unless the home is being revoked.
//
// A replay (a dead letter that an operator has sent back) is an exception. Earlier replays may have been forwarded to
// this member before a rebalance, and one that ran at once could pass them. So it is forwarded to the same place: the
// retry partition for the due copies of its home, if this member has that. A source with one partition is exempt, and
// normally has no such retry partition.
func (s *session) routeAtHome(p, home *partition) (_ route, to partitionID) {
	if home.revoking {
		return routeUnknown, to
	}
	isReplay := p.kind == retryTopic && p.index == replayPartition
	if !isReplay || s.topology.consumed.sourcePartitions(home.topic) == 1 {
		return routeHere, to
	}
	retry := s.topology.own[retryTopic].name
	due, ok := s.retryLayout(retry).dueFor(home.index)
	if ok && s.assigned.partition(partitionID{retry, due}) != nil {
		return routeForward, partitionID{retry, due}
	}
	return routeHere, to
}

// retryPartitionOf finds a retry partition of owner that takes copies for home. A group has one retry topic for each
// source topic that it reads by itself, and one for all that it reads by a list or a pattern. During a deploy that
// changes from one form to the other, owner may read only one of the two. This session's own retry topic is preferred.
func (s *session) retryPartitionOf(owner memberInfo, home partitionID) (to partitionID, ok bool) {
	owned := owner.assigned[s.topology.own[retryTopic].name]
	if len(owned) > 0 && (s.topology.isMultiTopic() || home.topic == s.topology.topic) { // its own serves home
		retry := s.topology.own[retryTopic].name
		return partitionID{retry, s.retryLayout(retry).choose(owned, max(home.index, 0))}, true // an unknown index is 0
	}
	for name, owned := range owner.assigned {
		topic := s.topology.consumed[name]
		if len(owned) == 0 || topic == nil || topic.kind != retryTopic {
			continue
		}
		if topic.copiesOf == groupTopics || topic.copiesOf == home.topic { // it serves the whole list, or this topic
			return partitionID{name, s.retryLayout(name).choose(owned, max(home.index, 0))}, true
		}
	}
	return to, false
}

// routeUnread routes a copy from a topic that this member does not read, when no other member can take it. The copy may
// be for another handler, so it waits for a member that reads the topic: as long as a hold (the wait for a dependency
// that is down), and at least outageTimeout. Then it goes to the parked topic, for a person, or it would wait unseen
// for ever.
func (s *session) routeUnread(topic string, hasOwner bool, now time.Time) (_ route, to partitionID) {
	// If the queue's list or pattern includes the topic and nobody reads it, it has been deleted. Waiting would not
	// help.
	if s.selects(topic) && !hasOwner {
		return routeHere, to
	}
	since, waiting := s.forwarder.unreadSince[topic]
	if !waiting {
		s.forwarder.unreadSince[topic] = now
	}
	if !waiting || now.Sub(since) < max(s.sub.Hold, s.outageTimeout()) {
		return routeUnknown, to
	}
	// The parked topic is that of */GROUP, the queue of all topics that the group reads. It has one partition.
	return routeForward, partitionID{s.broker.names.topic(s.topology.wholeGroup(), parkedTopic), 0}
}

// runsHere reports whether this member may deliver a due record. If the record's route is any but routeHere, it wakes
// the forwarder, which moves it, asks for its owner, or warns.
func (s *session) runsHere(p *partition, e *entry, now time.Time) bool {
	r, _ := s.routeOf(p, e, now)
	if r == routeUnreachable {
		s.forwarder.unreachableHome = e.home
	}
	if r != routeHere {
		s.forwarder.wake.raise()
	}
	return r == routeHere || r == routeUnreachable
}
