package kafka

// A delivery is one record on its way through the consumer: claimed from its partition's buffer, received, handled, and
// settled. Settling it may first publish a copy, to retry, hold or park the record, and ends with a commit unless it
// fails. The hold topic is compacted, so settling a held copy also publishes a tombstone, which deletes it.
//
// The commit's ledger counts the deliveries. So records are normally claimed as part of a commit, and one is asked for
// (dueNow) when a waiting record may have become free to claim.
//
// An unsettled delivery takes a slot of the prefetch. Once received, it also holds its record's key, so that later
// records of that key wait (see orderKey for the exceptions). The session may recall it, as in a rebalance, which puts
// the record back into the buffer. If its handler has started, it keeps the key even then, until the consumer calls
// Lapsed or Settle.

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/orderingkey"
)

// deliveryState is how far a delivery has come. States are compared with <, so the order of the values matters.
type deliveryState uint8

const (
	stateBuffered deliveryState = iota // claimed, but not returned by Receive yet
	stateReceived
	stateStarted // its handler may run, so a rebalance waits for it
	stateCopying // Settle has begun
	stateSettled
	stateRecalled // the session has taken it back
)

// delivery implements [broker.Delivery].
type delivery struct {
	session   *session
	partition *partition
	entry     *entry // the partition's state of the record, which outlasts this delivery
	raw       *kgo.Record
	topic     string     // its source: the application's topic, also if raw is a copy in a retry or hold topic
	counted   openRecord // its line in the ledger when it was claimed; deliveries includes this one
	flow      int        // session.flow when it was claimed, which counts the calls of Consume
	claimedAt time.Time  // about
	failure   *failure   // its earlier failures, if it has waited in place
	heldUntil time.Time  // the end of its hold if it runs early, or else zero
	mustPark  error      // see [broker.Facts]

	// decode sets these before Receive returns the delivery, mostly while the commit that counts it is under way.
	message    *broker.Message
	capture    *broker.Capture // its failure headers, or nil
	captureErr error           // why its failure headers are invalid
	crashes    int             // earlier deliveries that ended without a settlement

	// The session's lock guards these.
	state    deliveryState
	holdsKey bool      // it is in session.keys
	waitsFor *delivery // the holder of its key when isKeyFree last looked, or nil
	isNoted  bool      // it has waited in the consumer: see session_kept.go
	slowAt   time.Time // when it begins to count as slow; zero until a record of its key waits behind it
	index    int       // in the session's deliverySet

	outcome *heldOutcome // of the settlement that has begun, if it was held in place
}

// deliverySet is cheaper than a map. Removing a delivery moves the last one into its place, so only a backward loop
// over the set may remove the current delivery.
type deliverySet []*delivery

func (set *deliverySet) add(d *delivery) {
	d.index = len(*set)
	*set = append(*set, d)
}

// remove takes out a delivery that is in the set.
func (set *deliverySet) remove(d *delivery) {
	all, last := *set, len(*set)-1
	all[last].index = d.index
	all[d.index] = all[last]
	all[last] = nil
	*set = all[:last]
}

// decode fills in the message, the failure headers and the counts.
func (d *delivery) decode() {
	s := d.session
	raw, kind := d.raw, d.partition.kind
	if d.failure != nil {
		raw, kind = d.asCopy(), retryTopic
	}
	m, c, err := readMessage(raw, kind, broker.Origin{Exchange: d.topic, Queue: d.recordedQueue()})
	// recordedQueue was only for validating the failure headers. The consumer sees the name that it has subscribed to.
	m.Origin.Queue = s.sub.Queue
	if c != nil {
		c.Origin.Queue = s.sub.Queue
	}
	d.capture = c
	d.captureErr = err
	const redeliveryIsAttempt = false // a failure makes a copy, so a redelivery of the same record counts as a crash
	m.Attempt, d.crashes = broker.Count(c, broker.Deliveries(int64(d.counted.deliveries)), redeliveryIsAttempt)
	// To a handler, the copy of a failed record is a redelivery too. Facts only reports what is true of this very
	// record.
	m.Redelivered = d.counted.delivered || c != nil
	orderingkey.Receive(&m, m.Origin.Key) // sets m's ordering key: from its header, or else the record's key
	d.message = &m
}

// recordedQueue returns the queue that d's failure headers must name to be valid. A copy may name TOPIC/GROUP or
// */GROUP rather than the session's queue, because its topic may since have joined the group's list of topics, or left
// it.
func (d *delivery) recordedQueue() string {
	s := d.session
	if d.partition.kind == appTopic {
		return s.sub.Queue
	}
	recorded, _ := lastHeader(d.raw.Headers, broker.HeaderQueue)
	for _, src := range []source{{d.topic, s.topology.group}, s.topology.wholeGroup()} {
		if src.String() == string(recorded) {
			return src.String()
		}
	}
	return s.sub.Queue
}

// Message implements [broker.Delivery].
func (d *delivery) Message() *broker.Message { return d.message }

// Facts implements [broker.Delivery].
func (d *delivery) Facts() broker.Facts {
	return broker.Facts{
		Redelivered: d.counted.delivered, Crashes: d.crashes, Capture: d.capture, CaptureErr: d.captureErr,
		KeepsPlace: d.keepsPlace(), IsEarly: !d.heldUntil.IsZero(), MustPark: d.mustPark,
		FailedAlone: d.failure != nil && d.failure.failedAlone,
	}
}

// Lapsed implements [broker.Delivery]. The consumer calls it before it starts work, to ask whether the delivery has
// been taken back. On false Lapsed notes it as started. On true the consumer never settles it, so Lapsed frees its key.
//
// If the partition is being revoked, or the group may have dropped this member, Lapsed itself recalls d. It also
// recalls the later deliveries of the partition that have not started, or they would overtake d.
func (d *delivery) Lapsed() bool {
	s := d.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if d.state <= stateStarted {
		stillOurs := !d.revoked() && !s.member.lost && time.Until(s.member.validUntil) > 0
		if stillOurs {
			d.state = stateStarted
			return false
		}
		s.recall(func(other *delivery) bool {
			laterAndNotStarted := other.state < stateStarted && other.follows(d)
			return other == d || laterAndNotStarted
		})
	}
	if d.state == stateRecalled { // just now, or earlier
		d.freeKey()
		s.commits.dueNow()
	}
	return d.state == stateRecalled
}

// Settle implements [broker.Delivery].
func (d *delivery) Settle(set broker.Settlement, done func(error)) {
	publish, err := d.beginSettlement(set, done)
	switch { // without an error or anything to publish, beginSettlement has already handed done to the next commit
	case err != nil:
		done(err)
	case publish && d.waitsInPlace(set):
		d.settleInPlace(set, done)
	case publish && needsCopy(set):
		d.storeCopy(set, func(err error) { d.afterCopy(err, done) })
	case publish: // a record from the hold topic needs only its tombstone
		d.endHold(commitWaiter{done: done})
	}
}

// needsCopy reports whether a settlement publishes a copy of the record. Its Fate says what becomes of the record, and
// its Capture has the failure headers. To delay, hold or park a record always takes a copy. A release gives the record
// back to its queue.
func needsCopy(set broker.Settlement) bool {
	if set.Fate == broker.FateRelease {
		return set.Capture != nil // only a copy can carry failure headers
	}
	return set.Fate != broker.FateDone && set.Fate != broker.FateDiscard
}

func (s *session) checkSupported(set broker.Settlement) error {
	switch {
	case set.Fate < broker.FateDone || set.Fate > broker.FateRelease: // the first and the last of the known fates
		return unsupported("fate %d", set.Fate)
	case set.Reply != nil:
		return unsupported("a reply")
	case set.Fate == broker.FateDelay && !slices.Contains(s.sub.Rungs, set.Delay):
		// The retry topic has a partition for each delay of the schedule (Rungs), and none for any other.
		return unsupported("a delay of %v, which is not in the subscription's backoff schedule", set.Delay)
	}
	return nil
}

// beginSettlement hands a settlement to the next commit, which calls done. If a copy or a tombstone must be published
// first, it only marks the settlement as begun, and returns true.
func (d *delivery) beginSettlement(set broker.Settlement, done func(error)) (publish bool, err error) {
	s := d.session
	if err := s.checkSupported(set); err != nil {
		return false, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch d.state {
	case stateRecalled:
		d.freeKey()
		s.commits.dueNow()
		const copied = false
		return false, errTakenBack(copied)
	case stateCopying, stateSettled:
		return false, fmt.Errorf("kafka: settle: %w", broker.ErrSettled)
	}
	d.state, d.outcome = stateCopying, d.outcomeOf(set)
	s.settling++ // Close waits until done is called
	switch {
	case needsCopy(set):
		return true, nil
	case set.Fate == broker.FateRelease:
		// It returns to the buffer. The unreceived deliveries behind it do too, or they would overtake it.
		s.recall(func(other *delivery) bool {
			laterAndUnreceived := other.unreceived() && other.follows(d)
			return other == d || laterAndUnreceived
		})
		d.state = stateSettled // not stateRecalled, as recall left it: a second Settle must get ErrSettled
		s.commits.afterCommit(commitWaiter{done: done})
	case d.partition.kind == holdTopic: // its tombstone comes first
		return true, nil
	default: // done or discarded; with lingers, the commit may be put off for a moment
		d.partition.paged.growth.noteSuccess(d.entry.offset)
		d.acknowledge(commitWaiter{done: done, lingers: d.mayLinger()})
	}
	return false, nil
}

// afterCopy goes on with a settlement once its copy has an outcome. If it is unknown whether the copy has arrived, it
// ends the session, which gives the record back to the group.
func (d *delivery) afterCopy(err error, done func(error)) {
	w := commitWaiter{done: done, copied: true}
	if err == nil && d.partition.kind == holdTopic {
		// endHold publishes the tombstone, and then calls endSettlement. It needs a goroutine, because afterCopy runs in
		// the producer's callback, which must not publish.
		go d.endHold(w)
		return
	}
	if errors.Is(err, broker.ErrUnknown) {
		d.session.end(err)
	}
	d.endSettlement(w, err)
}

// endSettlement acknowledges the record after a publish whose outcome is err. If that has failed, it opens the delivery
// again, so that the consumer can call Settle once more.
func (d *delivery) endSettlement(w commitWaiter, err error) {
	s := d.session
	s.mu.Lock()
	switch {
	case d.state == stateRecalled && err == nil: // recalled during the publish, so it is too late to acknowledge
		err = errTakenBack(w.copied)
	case err == nil:
		d.acknowledge(w)
	case d.state == stateCopying: // the publish has failed; a delivery that was recalled meanwhile stays so
		d.state = stateReceived // not stateStarted: no handler runs, so a rebalance need not wait for it
	}
	if err != nil { // no commit will end this settlement, so do it here, and wake a Close that waits
		s.settling--
		s.broadcast()
	}
	s.mu.Unlock()
	if err != nil {
		w.done(err)
	}
}

// The session's lock is held in the rest of this file.

// acknowledge settles the record in the ledger. It frees the key and the slot of the prefetch even before the commit.
// That is safe because commits are cumulative: none can have the next record's settlement without this one.
func (d *delivery) acknowledge(w commitWaiter) {
	d.session.notes.rememberOutcome(d)
	d.partition.settle(d.entry)
	d.freeKey()
	d.finish(stateSettled)
	d.session.commits.afterCommit(w)
}

// finish takes d out of the session, and frees its slot of the prefetch.
func (d *delivery) finish(as deliveryState) {
	s := d.session
	d.state = as
	s.deliveries.remove(d)
	if d.flow == s.flow { // otherwise a later call of Consume has reset these counts, and they do not include d
		s.prefetchUsed--
		s.prefetchBytes -= len(d.raw.Value)
	}
	s.broadcast()
}

// isKeyFree reports whether no delivery holds d's key. Each Receive asks that of all the deliveries that wait at the
// front, and batches leave many there. So d remembers the holder, which is much cheaper than looking it up again.
func (d *delivery) isKeyFree() bool {
	if d.waitsFor == nil || !d.waitsFor.holdsKey {
		d.waitsFor = d.session.keys[d.entry.key]
	}
	return d.waitsFor == nil
}

// takeKey makes the later records of d's key wait. Records with the empty key have no order, so nobody holds that.
func (d *delivery) takeKey() {
	if d.entry.key != "" {
		d.session.keys[d.entry.key] = d
		d.holdsKey = true
	}
}

// freeKey lets the next record of d's key run, if d is the delivery that holds the key.
func (d *delivery) freeKey() {
	if s := d.session; d.holdsKey {
		delete(s.keys, d.entry.key)
		d.holdsKey = false
		s.broadcast()
	}
}

// revoked reports whether d's partition is going to another member. A copy normally runs at the member that has the
// record's partition of the source topic (its home), so for a copy that partition counts too.
func (d *delivery) revoked() bool {
	if d.partition.kind == appTopic {
		return d.partition.revoking
	}
	home := d.session.assigned.partition(d.entry.home)
	homeIsRevoked := home != nil && home.revoking
	return d.partition.revoking || homeIsRevoked
}

func (d *delivery) unreceived() bool { return d.state == stateBuffered }

func (d *delivery) follows(other *delivery) bool {
	return d.partition == other.partition && d.entry.offset > other.entry.offset
}

// slow reports whether d has kept other records of its key waiting for slowKeyAfter.
func (d *delivery) slow(now time.Time) bool { return !d.slowAt.IsZero() && !now.Before(d.slowAt) }
