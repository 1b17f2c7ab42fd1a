package jetstream

import (
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/prefetch"
)

// Each message that a session has requested or received, and not yet settled, takes one slot of its prefetch. This file
// counts the slots, and buffers deliveries between the puller and Receive. The puller (pull.go) is the goroutine that
// asks the server for messages, with a pull request for the free slots.
//
// Over a slow network the prefetch may grow beyond what Consume was given.

// prefetchWindow counts a session's unacknowledged and requested messages. The session's lock guards it.
type prefetchWindow struct {
	prefetch      int // 0: paused
	generation    int // counts the calls of Consume; deliveries from before the last call take no slot
	prefetchUsed  int // unsettled deliveries of this generation
	prefetchBytes int // the size of their bodies
	basePrefetch  int // what prefetch is without any growth
	requested     int // messages that pending pulls may still deliver
	buffer        fifo

	// Each of these holds one token, which wakes one waiter.
	readable     chan struct{} // signalled when Receive has something to return: a delivery, or ErrPaused
	slotsFreed   chan struct{} // signalled when prefetch slots become free
	pullComplete chan struct{} // signalled when all requested messages have arrived
}

func newPrefetchWindow() prefetchWindow {
	return prefetchWindow{readable: make(chan struct{}, 1), slotsFreed: make(chan struct{}, 1), pullComplete: make(chan struct{}, 1)}
}

// fifo holds the deliveries not yet received.
type fifo struct {
	list []*delivery
	read int // how many at the front of list were popped
}

func (f *fifo) len() int { return len(f.list) - f.read }

func (f *fifo) push(d *delivery) {
	if len(f.list) == cap(f.list) && f.read > len(f.list)/2 { // reuse the popped half, rather than grow
		n := copy(f.list, f.list[f.read:])
		clear(f.list[n:])
		f.list = f.list[:n]
		f.read = 0
	}
	f.list = append(f.list, d)
}

func (f *fifo) pop() *delivery {
	d := f.list[f.read]
	f.list[f.read] = nil
	f.read++
	if f.read == len(f.list) {
		f.list = f.list[:0]
		f.read = 0
	}
	return d
}

// unsettledList holds a session's unsettled deliveries. It is an intrusive list, which costs each message less than a
// map.
type unsettledList struct {
	newest *delivery
	n      int
}

func (l *unsettledList) add(d *delivery) {
	d.older = l.newest
	if d.older != nil {
		d.older.newer = d
	}
	l.newest = d
	d.listed = true
	l.n++
}

// remove is idempotent.
func (l *unsettledList) remove(d *delivery) {
	if !d.listed {
		return
	}
	if d.newer != nil {
		d.newer.older = d.older
	} else {
		l.newest = d.older
	}
	if d.older != nil {
		d.older.newer = d.newer
	}
	d.newer = nil
	d.older = nil
	d.listed = false
	l.n--
}

// all iterates over the list. The current delivery may be removed meanwhile.
func (l *unsettledList) all(yield func(*delivery) bool) {
	for d := l.newest; d != nil; {
		older := d.older
		if !yield(d) {
			return
		}
		d = older
	}
}

// signal sends a token unless one is pending.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Consume starts or resumes pulling, and implements [broker.Session].
func (s *session) Consume(_ context.Context, prefetch int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.err != nil:
		return s.err
	case prefetch < 1:
		return fmt.Errorf("jetstream: prefetch %d: %w", prefetch, broker.ErrConfig)
	case s.prefetch > 0:
		return fmt.Errorf("jetstream: consuming already: %w", broker.ErrConfig)
	}
	s.prefetch = prefetch
	s.prefetchUsed = 0
	s.basePrefetch = prefetch
	s.prefetchBytes = 0
	s.generation++
	signal(s.slotsFreed)
	return nil
}

// Pause stops pulling and waits for pending pulls to end. A pull cannot be cancelled, and an abandoned one could still
// take a message and raise its delivery count for nothing.
func (s *session) Pause(ctx context.Context) error {
	s.mu.Lock()
	s.prefetch = 0
	signal(s.readable) // wake a receiver to see the pause
	s.mu.Unlock()
	// If the session ends, the condition stays false, and await returns the session's error.
	return s.await(ctx, func() bool { return s.err == nil && s.requested == 0 })
}

func (s *session) Receive(ctx context.Context) (broker.Delivery, error) {
	for {
		d, err := s.next()
		switch {
		case err != nil:
			return nil, err
		case d != nil:
			return d, nil
		}
		select {
		case <-s.readable:
		case <-s.done: // next returns the session's error
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// next takes the oldest unread delivery, or nil.
func (s *session) next() (*delivery, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.err != nil:
		return nil, s.err
	case s.buffer.len() == 0 && s.prefetch == 0 && s.requested == 0: // paused, and nothing more can arrive
		signal(s.readable) // pass the token on, so that each waiting receiver sees the pause
		return nil, broker.ErrPaused
	case s.buffer.len() == 0:
		return nil, nil
	}
	d := s.buffer.pop()
	if s.buffer.len() > 0 {
		signal(s.readable) // others may be waiting too
	}
	return d, nil
}

// signalFreeSlots wakes the puller if enough slots are free for a pull. It also does so for the first free slot while
// no pull is pending. The puller then waits a moment for more, and pulls even if none come, so a few slots do not stay
// unused. The lock is held.
func (s *session) signalFreeSlots() {
	n := s.freeSlotsLocked()
	isFirstFreeSlot := s.requested == 0 && n == 1
	if isFirstFreeSlot || s.worthPulling(n) {
		signal(s.slotsFreed)
	}
}

// enqueue accepts a pulled message. After the session has ended it gives the message back: the server sent it before it saw
// the unsubscribe.
func (s *session) enqueue(d *delivery) {
	if !s.tryEnqueue(d) {
		s.release(d)
	}
}

// tryEnqueue buffers a pulled message, and returns false if the session has ended. It drops a redelivery of a message
// that the session still has.
func (s *session) tryEnqueue(d *delivery) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addRequested(-1)
	if s.err != nil {
		d.state = stateSettled // the session is done with d, which takes no slot
		return false
	}
	if d.mergeRedelivery() { // the ack wait of an open delivery has run out; that one now stands for both
		d.state = stateSettled
		return true
	}
	d.generation = s.generation
	s.prefetchUsed++
	s.prefetchBytes += len(d.raw.Data)
	s.unsettled.add(d)
	s.buffer.push(d)
	signal(s.readable)
	return true
}

// cancelRequested subtracts requested messages that will not arrive.
func (s *session) cancelRequested(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addRequested(-n)
}

// addRequested changes the number of expected messages. The lock is held.
func (s *session) addRequested(n int) {
	s.requested = max(s.requested+n, 0) // a server that sends more must not make a pause wait for ever
	if s.requested == 0 {
		signal(s.pullComplete)
	}
}

// freeSlots is how many messages may be asked for, and whether they deserve a request.
func (s *session) freeSlots() (n int, enough bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n = s.freeSlotsLocked()
	return n, s.worthPulling(n)
}

// freeSlotsLocked is how many messages may be asked for. The lock is held.
func (s *session) freeSlotsLocked() int {
	if s.prefetch == 0 {
		return 0
	}
	return max(s.limit()-s.prefetchUsed-s.requested, 0) // limit is the prefetch, without growth if the bodies are large
}

// worthPulling reports whether n free slots justify a pull. A request for each message would cost more than the
// message, so slots are collected first. The lock is held.
func (s *session) worthPulling(n int) bool {
	switch {
	case n == 0:
		return false
	case s.idle(): // waiting would add little
		return true
	case s.grown():
		// The network is slow, so do not wait for earlier requests as below. Keep up to grownPulls of them under way,
		// each for an equal share of the prefetch.
		return n*grownPulls >= s.prefetch
	default: // a larger share would save requests, but leave the handlers less to do meanwhile
		quarter := (s.prefetch + 3) / 4         // rounded up
		return n >= quarter && n >= s.requested // and no fewer than are still on their way
	}
}

// idle reports whether waiting would make the next pull or batch of acks no larger: no pull is pending, and every
// delivery is already being settled. The lock is held.
//
// There is one exception. A failed message is acknowledged only after the server has confirmed its copy, and s.copying
// counts those that wait for this. If they are enough to fill a batch of acks, waiting does pay. Otherwise each
// confirmation would cause an ack and a pull of its own.
func (s *session) idle() bool {
	return s.requested == 0 && s.unsettled.n <= s.settling && s.copying.Load() < ackBatch
}

// freeSlot marks the delivery's ack as sent, and frees its prefetch slot without waiting for the server to confirm the
// ack. Calling it again in that state does nothing. The lock is held.
func (s *session) freeSlot(d *delivery) {
	if d.state != stateAckSent {
		d.state = stateAckSent
		if d.generation == s.generation && s.prefetchUsed > 0 { // a later Consume has reset the counts, which then lack d
			s.prefetchUsed--
			s.prefetchBytes -= len(d.raw.Data)
		}
		s.signalFreeSlots()
	}
}

// drop removes a delivery from the session. The lock is held.
func (s *session) drop(d *delivery) {
	s.freeSlot(d)
	d.state = stateSettled
	s.unsettled.remove(d)
	s.broadcast() // wakes Pause and Close
}

// Over a slow network, handlers would wait for messages. Package prefetch then grows a session's prefetch beyond its
// base size. This section gives it the measurements, and bounds the memory that a grown prefetch can take.

// grownPulls is how many pull requests share a grown prefetch.
const grownPulls = 5

var (
	_ prefetch.Adaptive = (*session)(nil)
	_ prefetch.Resizer  = (*session)(nil)
)

// Link reports the round trip and the largest useful prefetch, and implements [prefetch.Adaptive]. A session grows into
// only half of what other sessions leave of MaxAckPending: if the process dies, its messages count against that limit
// until their ack wait ends, and the process that replaces it needs room.
func (s *session) Link() prefetch.Link {
	link := prefetch.Link{RoundTrip: s.roundTrips.Average(), Ceiling: prefetch.Max}
	if settings := s.current.Load(); settings.maxAckPending > 0 {
		link.Ceiling = min(link.Ceiling, (settings.maxAckPending-settings.pendingElsewhere)/2)
	}
	return link
}

// Resize implements [prefetch.Resizer].
func (s *session) Resize(size, base int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.prefetch > 0 {
		s.prefetch = size
		s.basePrefetch = base
		signal(s.slotsFreed)
	}
}

// maxOwnPending is the most unacknowledged messages that this session can have. It exceeds a prefetch that has just shrunk.
func (s *session) maxOwnPending() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(s.prefetch, s.prefetchUsed+s.requested)
}

func (w *prefetchWindow) grown() bool { return w.prefetch > w.basePrefetch }

// limit returns the prefetch that applies now: no more than the base size while the unsettled bodies are large.
func (w *prefetchWindow) limit() int {
	if w.prefetchBytes >= prefetch.MaxBytes {
		return min(w.prefetch, w.basePrefetch)
	}
	return w.prefetch
}

// maxPullBytes returns the max_bytes for a pull of batch messages, or 0 for no bound. Only a grown prefetch has a
// bound, since its messages may be larger than those before. Any one message fits. The lock is held.
func (s *session) maxPullBytes(batch int) int {
	if !s.grown() {
		return 0
	}
	bound := max(prefetch.MaxBytes, 2*s.maxPayload)
	// A share is a fifth of the prefetch. Five requests for less than two shares can be pending at once, so each gets
	// three fifths of the bound. That still exceeds the largest message, and keeps their sum at three times the bound.
	if batch*grownPulls < 2*s.prefetch {
		bound = bound / grownPulls * 3
	}
	if allowed := s.current.Load().maxBytes; allowed > 0 && allowed < bound {
		return 0 // the server would refuse the request
	}
	return bound
}
