package jetstream

// This section acknowledges the originals, in batches.

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/broker"
)

// The bodies of acknowledgements.
var (
	ackDone     = []byte("+ACK")
	ackNak      = []byte("-NAK") // asks for a redelivery
	ackProgress = []byte("+WPI") // work in progress: restarts the ack wait
)

const (
	// ackTimeout bounds the wait for the server's answer to an ack.
	ackTimeout = 5 * time.Second

	// ackBatch is how many acks go together at most, and ackLinger how long
	// the first of them waits for the others while more may be expected.
	ackBatch  = 32
	ackLinger = time.Millisecond
)

// acker acknowledges the deliveries of one consumer. The server handles the acks of one connection to one consumer in order,
// so the response to the last ack confirms the whole batch. That confirms every ack with far fewer responses.
type acker struct {
	session *session

	mu      sync.Mutex
	waiting []pendingSettlement
	linger  *time.Timer // sends a batch that has not filled up within ackLinger
}

// pendingSettlement is a delivery whose ack is not confirmed yet. Any copy that it needs is stored already.
type pendingSettlement struct {
	delivery *delivery
	done     func(error) // receives the result of the settlement
}

func newAcker(s *session) *acker {
	a := &acker{session: s}
	a.linger = time.AfterFunc(time.Hour, a.flush) // add starts it with the real duration
	a.linger.Stop()
	return a
}

// add acknowledges d with the next batch, or at once if no other delivery could join it.
func (a *acker) add(d *delivery, done func(error)) {
	alone := a.session.noMoreAcksExpected()
	a.mu.Lock()
	a.waiting = append(a.waiting, pendingSettlement{d, done})
	n := len(a.waiting)
	if n == 1 && !alone {
		a.linger.Reset(ackLinger)
	}
	a.mu.Unlock()
	if alone || n >= ackBatch {
		a.flush()
	}
}

// noMoreAcksExpected reports whether the session has no other delivery that would soon join a batch.
func (s *session) noMoreAcksExpected() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.idle()
}

// flush sends the waiting acks. Only the last one asks for a response.
func (a *acker) flush() {
	a.mu.Lock()
	batch := a.waiting
	a.waiting = make([]pendingSettlement, 0, ackBatch)
	a.linger.Stop()
	a.mu.Unlock()
	if len(batch) == 0 {
		return
	}
	c, last := a.session.conn, len(batch)-1
	for i, settlement := range batch[:last] {
		// An ack is a message to the reply subject of the delivery.
		if err := c.nc.Publish(settlement.delivery.raw.Reply, ackDone); err != nil {
			a.onResponse(batch, i, fmt.Errorf("%w: %w", errUnsent, err)) // the connection ends
			return
		}
	}
	lastAck := &nats.Msg{Subject: batch[last].delivery.raw.Reply, Data: ackDone}
	sentAt := time.Now()
	c.requests.send(lastAck, ackTimeout, func(_ *nats.Msg, err error) {
		a.session.roundTrips.Add(time.Since(sentAt)) // for the adaptive prefetch
		a.onResponse(batch, last, err)
	})
	a.session.markAcksSent(batch)
}

// markAcksSent frees the prefetch slots of deliveries whose acks were sent.
func (s *session) markAcksSent(batch []pendingSettlement) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, settlement := range batch {
		if settlement.delivery.state == stateSettling { // otherwise the response was quicker, and has finished it
			s.freeSlot(settlement.delivery)
		}
	}
}

// onResponse finishes the settlements of a batch. The acks of batch[:sent] went out without asking for a response. err
// is the result for batch[sent], which either asked for one or could not be sent.
//
// An ack that was sent counts as done, answered or not, because the message was handled or its copy is stored. If the
// server missed the ack, the message is redelivered and settled twice. Reporting a failure would be wrong whenever the
// server did get the ack: the caller would expect a redelivery that never comes. For example, a server that is shutting
// down accepts the first acks of a batch and has no responder for the last.
func (a *acker) onResponse(batch []pendingSettlement, sent int, err error) {
	s := a.session
	switch {
	case errors.Is(err, errUnsent):
		s.finishSettlements(nil, batch[:sent]...)
		s.finishSettlements(s.ackFailed(err), batch[sent:]...)
		return
	case errors.Is(err, broker.ErrPermission): // the exception: acks are forbidden, so those that were sent fail too
		s.finishSettlements(s.ackFailed(err), batch...)
		return
	case err == nil:
		a.dropParts(batch)
	case s.conn.alive():
		// The ack is unanswered. End the session with that error, and leave the batch for the next session to nak. The
		// server ignores those naks if it did get the acks.
		_ = s.ackFailed(err)
		for _, one := range batch {
			s.broker.rememberLost(one.delivery)
		}
	}
	s.finishSettlements(nil, batch...) // also if the connection was lost after the acks were sent
}

// dropParts deletes the parts of acknowledged copies. A copy that is too large for one message is stored as several
// (copy_parts.go), and the ack removes only the last of them.
func (a *acker) dropParts(batch []pendingSettlement) {
	for _, one := range batch {
		if one.delivery.feed == feedBack { // it is a copy that has returned, as for a retry or a replay
			a.session.conn.dropParts(a.session.targets.workStream, one.delivery.raw.Header)
		}
	}
}

// ackFailed ends the session, and returns the error with which it did. The server redelivers whatever it has no ack
// for.
func (s *session) ackFailed(err error) error {
	err = fmt.Errorf("jetstream: an acknowledgement was not answered, and the message may come again: %w: %w", broker.ErrUnknown, err)
	s.end(err)
	return err
}
