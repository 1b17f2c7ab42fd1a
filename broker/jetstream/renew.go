package jetstream

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"
)

// A message belongs to its session until the ack wait is over, and the session keeps extending it. It cannot while the
// process is stalled: stopped, throttled, or asleep with its machine. The server then gives the message to the next
// client that pulls. The other brokers that lease messages follow internal/driver/lease/renew.go.

// renewLoop reports progress on all deliveries, waiting or running, well before the ack wait ends. At most three
// eighths of it pass; the rest is a margin for a busy machine. It also releases what another session has lost since
// this one began.
func (s *session) renewLoop() {
	for {
		wait := s.current.Load().ackWait
		select {
		case <-time.After(min(max(wait/8, 10*time.Millisecond), 500*time.Millisecond)): // an ack wait may be made shorter
			m := now()
			for _, list := range s.dueForRenewal(m, wait) {
				s.renew(list, m)
			}
			s.broker.releaseLost(s.conn, s.current.Load())
		case <-s.done:
			return
		}
	}
}

// dueForRenewal returns the deliveries to extend, per consumer. It skips lapsed ones, which another client may hold by now.
func (s *session) dueForRenewal(m clockReading, wait time.Duration) (lists [feedCount][]*delivery) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for d := range s.unsettled.all {
		if held := m.since(d.renewedAt); held >= wait/4 && held < wait {
			lists[d.feed] = append(lists[d.feed], d)
		}
	}
	return lists
}

// renew reports progress on deliveries of one consumer. The extension counts only once the server confirms it. As with
// acks, the response to the last confirms them all.
func (s *session) renew(list []*delivery, m clockReading) {
	if len(list) == 0 {
		return
	}
	last := list[len(list)-1]
	for _, d := range list[:len(list)-1] {
		_ = s.conn.nc.Publish(d.raw.Reply, ackProgress) // the connection's end is seen elsewhere
	}
	s.conn.requests.send(&nats.Msg{Subject: last.raw.Reply, Data: ackProgress}, ackTimeout, func(_ *nats.Msg, err error) {
		if err != nil {
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		heard, wait := now(), s.current.Load().ackWait
		for _, d := range list {
			// The server responds even if the lease has already ended and another client holds the message.
			if heard.since(d.renewedAt) < safeDuration(wait) {
				d.renewedAt = m
			}
		}
	})
}

// safeDuration is how much of an ack wait can be relied on: the server began to count a
// little before we knew.
func safeDuration(ackWait time.Duration) time.Duration { return ackWait - ackWait/20 }

// Lapsed implements [broker.Delivery]. A delivery that has lapsed is no longer
// the session's: it comes again, to this one or to another.
func (d *delivery) Lapsed() bool {
	s := d.session
	s.mu.Lock()
	defer s.mu.Unlock()
	return d.dropIfExpired() || d.state == stateSettled || s.err != nil
}

// dropIfExpired drops a delivery whose ack wait has expired, and reports whether it did. The lock is held.
func (d *delivery) dropIfExpired() bool {
	s := d.session
	if d.state != stateOpen || now().since(d.renewedAt) < safeDuration(s.current.Load().ackWait) {
		return false
	}
	s.drop(d)
	return true
}

// mergeRedelivery reports whether d repeats an unsettled delivery whose lease expired. If so, it renews the first delivery, so
// the message does not run twice. The lock is held.
func (d *delivery) mergeRedelivery() bool {
	s := d.session
	if !d.facts.Redelivered {
		return false
	}
	for o := range s.unsettled.all {
		if o.feed == d.feed && o.seq == d.seq && o.storedAt == d.storedAt && o.state == stateOpen {
			o.renewedAt = d.renewedAt
			signal(s.recheck) // the ack wait may be shorter than we think
			return true
		}
	}
	return false
}

// quickProbe is a probe with a short timeout.
func (s *session) quickProbe() error {
	ctx, cancel := context.WithTimeout(context.Background(), min(s.conn.callTimeout, resendInterval))
	defer cancel()
	return s.Probe(ctx)
}
