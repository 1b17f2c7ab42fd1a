package kafka

// The session cannot hold back the records of a key that only the consumer knows (CallerOrders). So there a failed record
// waits in the consumer, with its delivery open, and so does one that a strict order holds for an outage. It still gets a
// note, by which operators see and reach it, and from which the next owner has its counts.

import (
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

var _ optional.NotedDelivery = (*delivery)(nil)

// keepsFailures reports whether the consumer may let a record without a key wait with its delivery open.
func (s *session) keepsFailures() bool { return s.sub.CallerOrders || s.sub.StrictOrder }

// waitsInConsumer reports whether e has failed, and is delivered before it is due: otherwise the consumer could not
// know which records must wait behind it.
func (e *entry) waitsInConsumer() bool { return e.failure != nil && e.key == "" && e.pagedAt == "" }

// blockerKey is e's key in partition.blockers. A record without a key blocks nothing there.
func (e *entry) blockerKey() string {
	if e.key == "" {
		return "\x00" + envelopePrefix + strconv.FormatInt(e.offset, 10)
	}
	return e.key
}

// NoteWait implements [optional.NotedDelivery].
func (d *delivery) NoteWait(set broker.Settlement, due time.Time) {
	s, f := d.session, d.newFailure(set)
	f.staysOpen = true
	s.mu.Lock()
	isOurs := d.state <= stateStarted && d.partition.kind == appTopic
	if isOurs {
		d.isNoted = true
		d.block(f, due)
		s.settling++ // Close waits for the note
	}
	s.mu.Unlock()
	if !isOurs {
		return
	}
	s.copies.add(s.noteOf(positionOf(d.raw), f, due), s.copyBatchSize(), func(err error) {
		s.warnIfUnnoted(err)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.settling--
		s.broadcast()
	})
}

// NotedWait implements [optional.NotedDelivery].
func (d *delivery) NotedWait() (w optional.NotedWait, ok bool) {
	d.session.mu.Lock()
	defer d.session.mu.Unlock()
	e := d.entry
	if d.state > stateStarted || !d.isNoted && !e.waitsInConsumer() {
		return w, false
	}
	return optional.NotedWait{
		Due: e.due, IsHeld: e.failure.isHeld, MayRunEarly: e.failure.mayRunEarly,
		IsExpiring: d.partition.expiringBelow(e, time.Now()) > 0,
	}, true
}

// AfterWait implements [optional.NotedDelivery].
func (d *delivery) AfterWait() (headers map[string]any, mustPark error) {
	d.session.mu.Lock()
	isNoted := d.state <= stateStarted && d.entry.failure != nil
	if isNoted {
		d.failure, d.mustPark = d.entry.failure, d.partition.parkReason(d.entry)
	}
	d.session.mu.Unlock()
	if !isNoted {
		return d.message.Headers, nil
	}
	m, _, _ := readMessage(d.asCopy(), retryTopic, broker.Origin{Exchange: d.topic, Queue: d.recordedQueue()})
	return m.Headers, d.mustPark
}
