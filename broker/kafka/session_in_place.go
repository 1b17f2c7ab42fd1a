package kafka

// A copy in the retry or hold topic would let the later records of its key overtake it. So a failed record with a key
// waits in place instead: it goes back into its partition's buffer until it is due, stays open in the ledger, and blocks
// its key until it is done, discarded or parked. Meanwhile it takes no slot of the prefetch, and counts no delivery, so a
// crash is not blamed on it. The next owner reads it before the rest of its key, so the order needs no further state.

import (
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
)

// failure is what a copy would say about a record that waits in place. It is never changed, so deliveries can share it.
type failure struct {
	capture *broker.Capture // nil while it is packed
	packed  string          // see paged_failures.go
	isHeld  bool
	stamp   []kgo.RecordHeader // of the last replay that has woken it

	mayRunEarly bool // see session_early.go
	failedAlone bool // see [broker.Settlement]
	isKept      bool // see [entry.waitsInConsumer]
	staysOpen   bool // its delivery was not settled: see session_kept.go
}

// keepsPlace reports whether the record waits in place if it fails.
func (d *delivery) keepsPlace() bool {
	key, sub := d.entry.key, &d.session.sub
	hasAsked := sub.StrictOrder || sub.CallerOrders // so even a key that names a kind of event has an order
	return d.partition.kind == appTopic && key != "" && (hasAsked || keepsOrder(key, d.topic, d.message.Type, d.raw.Headers))
}

// keepsOrder reports whether the later records of a key must not pass one that fails. A key that only names the kind of
// event does not count, because one bad record would then stop all events of that kind.
func keepsOrder(key, topic, messageType string, headers []kgo.RecordHeader) bool {
	_, hasOrderingKey := lastHeader(headers, broker.HeaderOrderingKey)
	namesKind := key == messageType || strings.HasPrefix(key, topic+".")
	return key != "" && (hasOrderingKey || !namesKind)
}

// waitsInPlace reports whether a settlement that would publish a copy keeps the record in place instead.
func (d *delivery) waitsInPlace(set broker.Settlement) bool {
	return set.InPlace && set.Capture != nil && needsCopy(set) && set.Fate != broker.FatePark && d.keepsPlace()
}

// asCopy returns the record as a copy of it would be, so that a handler sees no difference.
func (d *delivery) asCopy() *kgo.Record {
	return readRecord(d.raw, appTopic).withStamp(d.failure).withCapture(d.failure.capture).wrapped(d.topic, replayPartition, 0)
}

// settleInPlace notes the failure, and then puts the record back until its wait is over. The next commit calls done.
func (d *delivery) settleInPlace(set broker.Settlement, done func(error)) {
	s, f := d.session, d.newFailure(set)
	due := d.nextDue(f, s.copyDelay(set))
	s.copies.add(s.noteOf(positionOf(d.raw), f, due), s.copyBatchSize(), func(err error) {
		s.warnIfUnnoted(err)
		d.wait(f, due, done)
	})
}

func (d *delivery) newFailure(set broker.Settlement) *failure {
	f := &failure{capture: new(*set.Capture), isHeld: set.Fate == broker.FateHold, isKept: d.entry.key == ""}
	f.mayRunEarly, f.failedAlone = f.isHeld && set.MayRunEarly, set.FailedAlone
	if d.failure != nil {
		f.stamp = d.failure.stamp
	}
	return f
}

// block is [partition.block] after a call has failed. The session's lock is held.
func (d *delivery) block(f *failure, due time.Time) {
	if latest := d.entry.failure; latest != nil && isNewStamp(latest.stamp, f.stamp) { // a replay has come during the call
		f, due = f.woken(latest.stamp), time.Now()
	}
	d.partition.block(d.entry, f, due)
	d.entry.noteFailure(time.Now())
}

func (d *delivery) wait(f *failure, due time.Time, done func(error)) {
	s := d.session
	s.mu.Lock()
	isOurs := d.state == stateCopying
	if isOurs {
		s.recall(func(other *delivery) bool {
			return other == d || other.unreceived() && other.follows(d) && other.entry.key == d.entry.key
		})
		d.state = stateSettled // not stateRecalled, as recall left it: a second Settle must get ErrSettled
		d.entry.deliveries = 0 // as for a new copy: its failure headers have the crashes that still count
		d.block(f, due)
		s.commits.afterCommit(commitWaiter{done: done})
	} else {
		s.settling--
		s.broadcast()
	}
	s.mu.Unlock()
	if !isOurs {
		const copied = false
		done(errTakenBack(copied))
	}
}

// block makes e wait until due, and the later records of its key until e is settled.
func (p *partition) block(e *entry, f *failure, due time.Time) {
	e.waitAfter(f, due)
	p.blockers[e.blockerKey()] = e
}

func (e *entry) waitAfter(f *failure, due time.Time) {
	e.failure, e.due, e.isEarly = f, due, false
	if e.isParkedByHand { // while it was running
		e.due = time.Time{}
	}
}

// unblock frees e's key, if e has blocked it.
func (p *partition) unblock(e *entry) {
	if e.failure != nil && p.blockers[e.blockerKey()] == e {
		delete(p.blockers, e.blockerKey())
	}
}
