package jetstream

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/prefetch"
)

// session consumes one queue over one connection, and implements [broker.Session]. It reads two JetStream consumers:
// the application's own (the source), and Holdfast's "back" consumer, which delivers the copies of failed messages when
// their retry is due. The source's owner, whoever administers it, may change its settings while the session runs.
type session struct {
	broker  *Broker
	conn    *conn
	sub     broker.Subscription
	source  sourceInfo                 // the source's settings at the start
	current atomic.Pointer[sourceInfo] // its settings at the last lookup; see Probe
	clock   serverClock                // the server's time, by which copies are scheduled
	targets copyTargets                // where the copies of failed messages go
	acks    [feedCount]*acker          // one for each "feed", that is, each of the two consumers
	puller  *puller                    // asks both for messages

	roundTrips prefetch.RoundTrips // how long acks take, from which the prefetch is sized
	maxPayload int                 // the server's limit on a message's bytes

	maxDeliver *maxDeliverWatcher // rescues the messages that reach the source's MaxDeliver
	adapting   sync.Mutex         // held while applying the owner's changes
	recheck    chan struct{}      // asks watch to look up the source again, as its ack wait may have changed

	done       chan struct{}  // closed when the session ends
	goroutines sync.WaitGroup // the session's goroutines

	mu             sync.Mutex
	err            error         // why the session has ended, or nil
	prefetchWindow               // how many messages the session may have, and the buffer of those that wait for Receive
	unsettled      unsettledList // the deliveries that are buffered, with a handler, or being settled
	settling       int           // settlements in flight
	copying        atomic.Int64  // those of them whose copy the server has yet to confirm; needs no lock
	changed        chan struct{} // created by a waiter, closed by the next change
}

var _ broker.Session = (*session)(nil)

func newSession(ctx context.Context, b *Broker, c *conn, sub broker.Subscription, settings sourceInfo) (*session, error) {
	s := &session{
		broker: b, conn: c, sub: sub, source: settings, done: make(chan struct{}),
		targets: b.names.copyTargets(settings.source), prefetchWindow: newPrefetchWindow(), recheck: make(chan struct{}, 1),
	}
	s.maxDeliver = &maxDeliverWatcher{session: s, sequences: make(chan uint64)}
	s.maxPayload = int(c.nc.MaxPayload())
	s.current.Store(&settings)
	s.clock.set(settings.serverTime, settings.localTime)
	for i := range s.acks {
		s.acks[i] = newAcker(s)
	}
	var err error
	if s.puller, err = newPuller(s); err != nil {
		return nil, classify("subscribe", err)
	}
	if settings.maxDeliver > 0 {
		if err := s.maxDeliver.subscribe(ctx); err != nil {
			s.end(err)
			return nil, err
		}
	}
	s.goroutines.Go(s.watch)
	s.goroutines.Go(s.puller.run)
	s.goroutines.Go(s.maxDeliver.run)
	s.goroutines.Go(s.renewLoop)    // keeps the ack wait of unsettled deliveries from running out
	s.goroutines.Go(sweeper{s}.run) // for the due copies that the server has missed
	return s, nil
}

// watch ends the session with its connection. It also probes the consumer on request, and ends the session if that is
// no longer usable.
func (s *session) watch() {
	for {
		select {
		case <-s.conn.dead:
			s.end(s.conn.closeReason()) // closes s.done, which ends the loop
		case <-s.done:
			return
		case <-s.recheck:
			if err := s.quickProbe(); errors.Is(err, broker.ErrDetached) {
				s.end(err)
			}
		}
	}
}

func (s *session) Capabilities() broker.Capabilities {
	caps := broker.Capabilities{
		Broker: "NATS " + s.conn.nc.ConnectedServerVersion(),
		// A consumer that expires may not outlast a hold. Stamp means that a message can be given back with new failure
		// headers, and Counts that the server counts deliveries.
		Delay: true, Hold: !s.source.transient(), Stamp: true, Counts: true, WholeDelay: true,
	}
	// Order is kept only with one unacknowledged message at a time. Otherwise new messages pass those that await a
	// redelivery.
	if s.source.maxAckPending == 1 {
		caps.Order = broker.OrderKey
	}
	return caps
}

func (s *session) Done() <-chan struct{} { return s.done }

func (s *session) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// broadcast wakes all goroutines in [session.await]. The lock is held. It runs several times for each message, so it
// leaves it to the next waiter to allocate a new channel.
func (s *session) broadcast() {
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// await waits until ok, which is called with the lock held, or until the
// session or ctx ends.
func (s *session) await(ctx context.Context, ok func() bool) error {
	for {
		s.mu.Lock()
		if s.changed == nil {
			s.changed = make(chan struct{})
		}
		met := ok()
		err := s.err
		changed := s.changed
		s.mu.Unlock()
		switch {
		case met:
			return nil
		case err != nil:
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Probe looks up the consumer again, because an open connection does not prove that messages arrive. It also picks up
// the owner's changes and the server's time. [broker.ErrDetached] says that a new session is needed.
func (s *session) Probe(ctx context.Context) error {
	if err := s.Err(); err != nil {
		return err
	}
	// The server counts the unacknowledged messages of all clients in pendingElsewhere. This session's are subtracted
	// below, so that the prefetch can be sized by what the others leave of MaxAckPending.
	ownBefore := s.maxOwnPending()
	settings, err := s.conn.describeSource(ctx, s.source.source)
	switch {
	case errors.Is(err, broker.ErrMissing), errors.Is(err, broker.ErrMismatch):
		return fmt.Errorf("%w: %w", broker.ErrDetached, err)
	case err != nil:
		return err
	case settings.created != s.source.created:
		return fmt.Errorf("jetstream: consumer %v was deleted and created again: %w", s.source.source, broker.ErrDetached)
	case settings.transient() != s.source.transient(): // an InactiveThreshold was set or removed: see Capabilities
		return fmt.Errorf("jetstream: consumer %v was changed in a way that affects holds: %w", s.source.source, broker.ErrDetached)
	}
	s.clock.set(settings.serverTime, settings.localTime)
	own := max(ownBefore, s.maxOwnPending()) // the server has counted at some time between the two
	settings.pendingElsewhere = max(settings.pendingElsewhere-own, 0)
	return s.applyChanges(ctx, settings)
}

// applyChanges applies the owner's changes to the session. Ending it instead would cost every unacknowledged message a
// delivery.
func (s *session) applyChanges(ctx context.Context, settings sourceInfo) error {
	if !s.adapting.TryLock() {
		return nil // another goroutine is adapting
	}
	defer s.adapting.Unlock()
	old := s.current.Load()
	settings.keepsOrder = s.source.keepsOrder
	if text := settings.describeChanges(old); text != "" {
		s.notify(broker.NoticeWarning, text)
	}
	if settings.paused != "" && old.paused == "" {
		s.notify(broker.NoticeWarning, settings.paused)
	}
	// The back consumer follows the source's ack wait and order, so update it if the change affects its settings.
	if !matchesBackConfig(backConfig(s.names(), *old), backConfig(s.names(), settings)) {
		// Until the update, the two consumers may have different ack waits. Renew deliveries in time for the shorter.
		interim := settings
		interim.ackWait = min(settings.ackWait, old.ackWait)
		s.current.Store(&interim)
		if err := s.conn.ensureBackConsumer(ctx, s.names(), settings); err != nil {
			return err // the next probe tries again
		}
	}
	if settings.maxDeliver > 0 && s.maxDeliver.subscription == nil { // the owner has newly set MaxDeliver
		if err := s.maxDeliver.subscribe(ctx); err != nil {
			return err
		}
	}
	s.current.Store(&settings)
	return nil
}

// Close waits for pending pulls and settlements, and gives the other messages back with a nak (a negative
// acknowledgement), so that other clients can have them at once. Like an expired ack wait, that costs a delivery.
func (s *session) Close(ctx context.Context) error {
	err := s.Pause(ctx)
	if err == nil {
		err = s.await(ctx, func() bool { return s.settling == 0 })
	}
	if s.Err() != nil { // it has ended already, and release has dealt with its messages
		s.wait(ctx)
		return nil
	}
	s.releaseAndEnd(ctx)
	s.wait(ctx)
	if err != nil {
		return fmt.Errorf("jetstream: settlements were cut off: %w", err)
	}
	return nil
}

// wait waits until the goroutines of an ended session have returned, or ctx ends. They can take long if the server does
// not answer.
func (s *session) wait(ctx context.Context) {
	ended := make(chan struct{})
	go func() {
		s.goroutines.Wait()
		close(ended)
	}()
	select {
	case <-ended:
	case <-ctx.Done():
	}
}

// releaseAndEnd releases open deliveries, flushes, and ends the session. If that fails, the ack wait releases them.
func (s *session) releaseAndEnd(ctx context.Context) {
	s.release(s.takeOpenDeliveries()...)
	_ = s.conn.flush(ctx)
	s.end(broker.ErrClosed)
}

// release naks deliveries that will not be settled. Where a nak would fail or do harm, it saves them for another
// session of this process to nak.
func (s *session) release(list ...*delivery) {
	endReason := s.Err()
	// A nak has no effect if the server has stopped the consumer. One that shuts down does that before it closes its
	// connections. errNoResponders is a sign of the same: nobody was listening for the session's acks.
	serverListens := s.conn.alive() && !errors.Is(endReason, errServerShutdown) && !errors.Is(endReason, errNoResponders)
	// A nak may take a message to MaxDeliver. The server then drops it from the consumer and announces that in an
	// advisory, which only a live session gets in order to rescue the message.
	mayNak := serverListens && (s.current.Load().maxDeliver == 0 || endReason == nil)
	for _, d := range list {
		if !mayNak || s.conn.nc.Publish(d.raw.Reply, ackNak) != nil {
			s.broker.rememberLost(d)
		}
	}
}

// takeOpenDeliveries takes the deliveries whose settlement has not begun out of the session, sorted by stream sequence.
func (s *session) takeOpenDeliveries() []*delivery {
	s.mu.Lock()
	defer s.mu.Unlock()
	var list []*delivery
	for d := range s.unsettled.all {
		if d.state == stateOpen {
			d.state = stateSettled
			list = append(list, d)
			s.unsettled.remove(d)
		}
	}
	s.buffer = fifo{} // the buffered deliveries are open, so they are in list
	slices.SortFunc(list, func(a, b *delivery) int { return int(int64(a.seq) - int64(b.seq)) })
	return list
}

// end ends the session. Open deliveries are given back: the ack wait may be long.
func (s *session) end(reason error) {
	s.mu.Lock()
	if s.err != nil {
		s.mu.Unlock()
		return
	}
	s.err = reason
	s.prefetch = 0 // pull no more
	close(s.done)
	s.broadcast()
	s.mu.Unlock()
	s.release(s.takeOpenDeliveries()...)
	s.puller.end()
	s.maxDeliver.stop()
	s.broker.sessions.Remove(s)
}

func (s *session) notify(kind broker.NoticeKind, text string) {
	if s.sub.Notify != nil {
		s.sub.Notify(broker.Notice{Kind: kind, Text: text})
	}
}
