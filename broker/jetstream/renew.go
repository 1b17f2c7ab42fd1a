package jetstream

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"
)

// A message belongs to its session until the ack wait is over, and the session keeps extending that time with progress
// reports. It cannot while the process is stalled: stopped, throttled, or asleep with its machine. The delivery has
// then "lapsed", and the server gives the message to the next client that pulls. Other drivers share the same logic in
// internal/driver/lease/renew.go.
//
// Times are clockReadings, which also count the time that the machine has slept.

// renewLoop reports progress on all deliveries, waiting or running, well before the ack wait ends. A delivery is due
// after a quarter of the ack wait, and the loop checks every eighth. The rest is a margin for a busy machine.
func (s *session) renewLoop() {
	for {
		ackWait := s.current.Load().ackWait             // s.current has the consumer's settings at their last lookup
		interval := max(ackWait/8, 10*time.Millisecond) // a tiny ack wait must not make the loop spin
		interval = min(interval, 500*time.Millisecond)  // somebody may shorten a long ack wait meanwhile
		select {
		case <-time.After(interval):
			at := now()
			for _, list := range s.dueForRenewal(at, ackWait) {
				s.renew(list, at)
			}
			// An earlier session of this process may have ended without giving its deliveries back. Do that for it, so
			// that they need not sit out their ack wait.
			s.broker.releaseLost(s.conn, s.current.Load())
		case <-s.done:
			return
		}
	}
}

// dueForRenewal returns the deliveries to extend, by feed. It skips lapsed ones, which another client may hold by now.
func (s *session) dueForRenewal(at clockReading, ackWait time.Duration) (lists [feedCount][]*delivery) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for d := range s.unsettled.all {
		if held := at.since(d.renewedAt); held >= ackWait/4 && held < ackWait {
			lists[d.feed] = append(lists[d.feed], d)
		}
	}
	return lists
}

// renew reports progress on deliveries of one feed. The extension counts only once the server confirms it. The server
// handles one consumer's reports in order, so only the last asks for a response, which confirms them all.
func (s *session) renew(list []*delivery, sentAt clockReading) {
	if len(list) == 0 {
		return
	}
	last := list[len(list)-1]
	for _, d := range list[:len(list)-1] {
		_ = s.conn.nc.Publish(d.raw.Reply, ackProgress) // if the connection has ended, the request below fails too
	}
	s.conn.requests.send(&nats.Msg{Subject: last.raw.Reply, Data: ackProgress}, ackTimeout, func(_ *nats.Msg, err error) {
		if err != nil { // the deliveries stay due, so the next round tries again
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		confirmedAt, ackWait := now(), s.current.Load().ackWait
		for _, d := range list {
			// The server responds even if the ack wait has already ended and another client holds the message. So the
			// response counts only if it came in time. The new wait began at sentAt at the earliest.
			if confirmedAt.since(d.renewedAt) < safeDuration(ackWait) {
				d.renewedAt = sentAt
			}
		}
	})
}

// safeDuration is how much of an ack wait can be relied on. It leaves out a twentieth, because the server began to
// count a little before the message arrived.
func safeDuration(ackWait time.Duration) time.Duration { return ackWait - ackWait/20 }

// Lapsed implements [broker.Delivery]. It reports whether the session can no longer settle d: the ack wait has expired,
// d was already settled or given back, or the session has ended.
func (d *delivery) Lapsed() bool {
	s := d.session
	s.mu.Lock()
	defer s.mu.Unlock()
	expired := d.dropIfExpired()
	return expired || d.state == stateSettled || s.err != nil
}

// dropIfExpired removes a delivery from the session if its ack wait has expired, and reports whether it did. It leaves
// one whose settlement has begun. The caller holds the session's lock.
func (d *delivery) dropIfExpired() bool {
	s := d.session
	if d.state != stateOpen || now().since(d.renewedAt) < safeDuration(s.current.Load().ackWait) {
		return false
	}
	s.drop(d)
	return true
}

// mergeRedelivery reports whether d repeats a delivery that the session still has open, because the server's ack wait
// ran out. If so, that first delivery takes over d's new ack wait, and the caller drops d, so that the message does not
// run twice. The caller holds the session's lock.
func (d *delivery) mergeRedelivery() bool {
	s := d.session
	if !d.facts.Redelivered {
		return false
	}
	for earlier := range s.unsettled.all {
		// A stream that was created again uses the same sequences for other messages, so compare the time too.
		sameMessage := earlier.feed == d.feed && earlier.seq == d.seq && earlier.storedAt == d.storedAt
		if sameMessage && earlier.state == stateOpen {
			earlier.renewedAt = d.renewedAt
			signal(s.recheck) // asks for a new lookup of the consumer: somebody may have shortened its ack wait
			return true
		}
	}
	return false
}

// quickProbe looks up the consumer again, as [session.Probe] does. It gives up when the request would otherwise be sent
// a second time (resendInterval).
func (s *session) quickProbe() error {
	ctx, cancel := context.WithTimeout(context.Background(), min(s.conn.callTimeout, resendInterval))
	defer cancel()
	return s.Probe(ctx)
}
