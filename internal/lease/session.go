package lease

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// Session implements [broker.Session] for a lender.
type Session[T any] struct {
	lender Lender[T]
	sub    broker.Subscription
	terms  Terms
	ended  func()

	receipts chan *receipt

	work    sync.WaitGroup
	done    chan struct{}
	cutOnce sync.Once // warns of a capped wait

	mu       sync.Mutex
	changed  chan struct{} // created by a waiter, closed by the next change
	err      error
	settling int

	// What may be asked for.
	prefetch int // 0: paused
	round    int // of Consume; loans of earlier rounds do not count
	sent     int // unfinished loans of this round
	asking   bool
	more     bool // the last request brought something: there may be more

	// What is in hand.
	order  int
	all    map[*Loan[T]]bool
	unread []*Loan[T]          // not received yet, oldest first
	keys   map[string]*Loan[T] // received, by ordering key

	// What must not be copied twice, by [Loan.Ref].
	copying map[scopedRef]*Loan[T]  // from the start of a copy to the end of its settlement
	copied  map[scopedRef]time.Time // when a settlement ended whose acknowledgement may have come too late

	// What is known of the leases.
	ticked time.Time // time of the last check
	woke   time.Time // time of the last late check: the process had stalled
	unkept error     // error of the last renewal
}

// Open makes a session, which does nothing before it is started. ended is called once, when it is over.
func Open[T any](l Lender[T], sub broker.Subscription, terms Terms, ended func()) *Session[T] {
	sub.Rungs = slices.Clone(sub.Rungs)
	return &Session[T]{
		lender: l, sub: sub, terms: terms, ended: ended, done: make(chan struct{}), receipts: make(chan *receipt, mostReceipts),
		all: map[*Loan[T]]bool{}, keys: map[string]*Loan[T]{}, ticked: time.Now(),
		copying: map[scopedRef]*Loan[T]{}, copied: map[scopedRef]time.Time{},
	}
}

// Start begins fetching messages and renewing leases. First register the session with whatever may close it.
func (s *Session[T]) Start() {
	s.Go(s.fetch)
	s.Go(s.keep)
	s.Go(s.post)
}

// Go runs f in a goroutine that [Session.Wait] waits for.
func (s *Session[T]) Go(f func()) { s.work.Go(f) }

// Capabilities implements [broker.Session].
func (s *Session[T]) Capabilities() broker.Capabilities { return s.terms.Capabilities }

// Done implements [broker.Session].
func (s *Session[T]) Done() <-chan struct{} { return s.done }

// Err implements [broker.Session].
func (s *Session[T]) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// Probe implements [broker.Session].
func (s *Session[T]) Probe(ctx context.Context) error {
	if err := s.Err(); err != nil {
		return err
	}
	return s.lender.Probe(ctx)
}

// Consume implements [broker.Session].
func (s *Session[T]) Consume(_ context.Context, prefetch int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.err != nil:
		return s.err
	case prefetch < 1:
		return fmt.Errorf("%s: prefetch %d: %w", s.terms.Driver, prefetch, broker.ErrConfig)
	case s.prefetch > 0:
		return fmt.Errorf("%s: consuming already: %w", s.terms.Driver, broker.ErrConfig)
	}
	s.prefetch, s.sent = prefetch, 0
	s.round++
	s.wake()
	return nil
}

// Pause implements [broker.Session]. It waits for the pending request to finish: an abandoned request could still take
// messages and raise their delivery counts for nothing.
func (s *Session[T]) Pause(ctx context.Context) error {
	s.mu.Lock()
	s.prefetch = 0
	s.wake()
	s.mu.Unlock()
	return s.await(ctx, func() bool { return s.err == nil && !s.asking })
}

// Prefetch is how many messages may be in hand; 0 while the session is paused, and after its end.
func (s *Session[T]) Prefetch() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.prefetch
}

// AwaitPause waits until the session is paused or over, or ctx ends. Use it for a request that stays open until then.
func (s *Session[T]) AwaitPause(ctx context.Context) {
	_ = s.await(ctx, func() bool { return s.prefetch == 0 })
}

// Receive implements [broker.Session]. A paused session gives back messages that wait behind another with the same key: the
// caller might not settle that one until it has received everything.
func (s *Session[T]) Receive(ctx context.Context) (broker.Delivery, error) {
	for {
		s.mu.Lock()
		l, err, changed := s.take(), s.err, s.change()
		if err == nil && l == nil && s.prefetch == 0 && !s.asking {
			s.giveBack(s.takeUnread(func(*Loan[T]) bool { return true }))
			err = broker.ErrPaused
		}
		s.mu.Unlock()
		switch {
		case err != nil:
			return nil, err
		case l != nil:
			return l, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// take takes the oldest loan that may run, or nil. The lock is held.
func (s *Session[T]) take() *Loan[T] {
	if s.err != nil {
		return nil
	}
	now := time.Now()
	var lost []string // the keys of messages that come again, which nothing may overtake
	i := slices.IndexFunc(s.unread, func(l *Loan[T]) bool {
		over := l.over(now)
		if over && l.Key != "" {
			lost = append(lost, l.Key)
		}
		return !over && !s.blocked(l) && !slices.Contains(lost, l.Key)
	})
	if i < 0 {
		return nil
	}
	l := s.unread[i]
	s.unread = slices.Delete(s.unread, i, i+1)
	if l.Key != "" {
		s.keys[l.Key] = l
	}
	if !s.runnable() {
		s.wake() // more may be asked for
	}
	return l
}

// blocked reports whether a message with the loan's key is in hand already, or an earlier delivery of the same message is
// being copied. The lock is held.
func (s *Session[T]) blocked(l *Loan[T]) bool {
	return l.Key != "" && s.keys[l.Key] != nil || s.copying[l.fullRef()] != nil
}

// runnable reports whether something unread may run. The lock is held.
func (s *Session[T]) runnable() bool {
	return slices.ContainsFunc(s.unread, func(l *Loan[T]) bool { return !s.blocked(l) })
}

// parting is the extra time that a stop gets, after its deadline, to give back the messages in hand.
const parting = 500 * time.Millisecond

// Close implements [broker.Session]. It gives messages back so that other consumers can have them at once. The broker counts
// this like an expired lease.
func (s *Session[T]) Close(ctx context.Context) error {
	err := s.Pause(ctx)
	if err == nil {
		err = s.await(ctx, func() bool { return s.settling == 0 })
	}
	over := s.Err() != nil
	s.End(broker.ErrClosed)
	if ctx.Err() != nil {
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), parting)
		defer cancel()
		ctx = last
	}
	s.Wait(ctx)
	if err != nil && !over {
		return fmt.Errorf("%s: settlements were cut off: %w", s.terms.Driver, err)
	}
	return nil
}

// Wait waits for the goroutines of an ended session. Each exits on its own.
func (s *Session[T]) Wait(ctx context.Context) {
	ended := make(chan struct{})
	go func() {
		s.work.Wait()
		close(ended)
	}()
	select {
	case <-ended:
	case <-ctx.Done():
	}
}

// End ends the session; the first reason wins. Open loans are given back, oldest first.
func (s *Session[T]) End(reason error) {
	s.mu.Lock()
	if s.err != nil {
		s.mu.Unlock()
		return
	}
	s.err, s.prefetch, s.unread = reason, 0, nil
	close(s.done)
	s.wake()
	var left []*Loan[T]
	for l := range s.all {
		if l.state == open {
			left = append(left, l)
		}
	}
	slices.SortFunc(left, func(a, b *Loan[T]) int { return a.order - b.order })
	for _, l := range left {
		s.drop(l, gone)
	}
	s.giveBack(left)
	s.mu.Unlock()
	s.ended()
}

// Notify tells the subscriber.
func (s *Session[T]) Notify(kind broker.NoticeKind, text string) {
	if s.sub.Notify != nil {
		s.sub.Notify(broker.Notice{Kind: kind, Text: text})
	}
}

// fetch asks for messages for as long as the session lasts, one request at a time, so requested and unsettled messages
// together never exceed the prefetch.
func (s *Session[T]) fetch() {
	var failing time.Time
	for tries := 0; ; {
		n := 0
		if s.await(context.Background(), func() bool { n = s.wanted(); s.asking = n > 0; return n > 0 }) != nil {
			return
		}
		err := s.lender.Fetch(n)
		s.mu.Lock()
		s.asking = false
		s.wake()
		s.mu.Unlock()
		if err == nil {
			tries = 0
			continue
		}
		if tries == 0 {
			failing = time.Now()
		}
		if !errors.Is(err, ErrBusy) || time.Since(failing) > s.terms.Lease { // another session may do better
			s.End(err)
			return
		}
		select {
		case <-time.After(pause(tries)):
		case <-s.done:
		}
		tries++
	}
}

// wanted is how many messages to ask for now. It avoids one request per message: unless more are known to be waiting, half
// the prefetch must be free, or nothing must be left to run. The lock is held.
func (s *Session[T]) wanted() int {
	free := s.prefetch - s.sent
	if s.err != nil || free < 1 {
		s.more = false
		return 0
	}
	if !s.more && free < (s.prefetch+1)/2 && s.runnable() {
		return 0
	}
	if s.terms.Most > 0 {
		free = min(free, s.terms.Most)
	}
	return free
}

// Wanted is how many messages a long-running request may still ask for. It is negative if more than the prefetch are in
// hand.
func (s *Session[T]) Wanted() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.prefetch - s.sent
}

// Arrive accepts the messages that a request brought. Call it with none if the request came back empty. Messages that arrive
// after the session has ended are given back at once.
func (s *Session[T]) Arrive(list ...*Loan[T]) {
	now := time.Now()
	var late []*Loan[T]
	urgent := false
	s.mu.Lock()
	s.more = len(list) > 0
	for _, l := range list {
		s.order++
		l.session, l.order, l.round = s, s.order, s.round
		l.until = l.Since.Add(Sure(s.terms.Lease))
		if first := s.copying[l.fullRef()]; first != nil {
			first.expired = true
		}
		if s.err != nil || l.over(now) && !s.hasCopy(l) {
			l.state = gone
			late = append(late, l)
			continue
		}
		s.sent++
		s.all[l] = true
		s.unread = append(s.unread, l)
		urgent = urgent || l.until.Sub(now) < s.terms.Lease/2
	}
	s.ackCopied()
	s.wake()
	s.mu.Unlock()
	s.giveBack(late)
	if urgent { // the transfer took much of the lease, and the next tick may be too late
		s.renew(now)
	}
}

// takeUnread takes unread loans out of the session, to be given back. The lock is held.
func (s *Session[T]) takeUnread(which func(*Loan[T]) bool) (list []*Loan[T]) {
	s.unread = slices.DeleteFunc(s.unread, func(l *Loan[T]) bool {
		if !which(l) {
			return false
		}
		list = append(list, l)
		return true
	})
	for _, l := range list {
		s.drop(l, gone)
	}
	return list
}

// giveBackTime is the timeout for giving messages back in the background.
const giveBackTime = 5 * time.Second

// giveBack gives messages back without blocking: it may be called on the goroutine that reads responses. Renewals in flight
// finish first, because they would undo the release. It skips messages that another consumer may hold by now: the broker
// would redeliver those over and over, and count each delivery.
func (s *Session[T]) giveBack(list []*Loan[T]) {
	if len(list) == 0 {
		return
	}
	s.Go(func() {
		s.awaitRenewals(list)
		if list = slices.DeleteFunc(list, (*Loan[T]).Over); len(list) == 0 {
			return
		}
		ctx, cancel := context.WithTimeout(context.Background(), giveBackTime)
		defer cancel()
		s.lender.GiveBack(ctx, list)
	})
}

func (s *Session[T]) awaitRenewals(list []*Loan[T]) {
	for {
		s.mu.Lock()
		busy, changed := slices.ContainsFunc(list, func(l *Loan[T]) bool { return l.renewal }), s.change()
		s.mu.Unlock()
		if !busy {
			return
		}
		<-changed
	}
}

// drop removes a loan from the session. If its message will be redelivered, those behind it go back too, so that they cannot
// overtake it. The lock is held.
func (s *Session[T]) drop(l *Loan[T], as state) {
	if l.state >= gone {
		return
	}
	l.state = as
	delete(s.all, l)
	if s.keys[l.Key] == l {
		delete(s.keys, l.Key)
	}
	if l.round == s.round && s.sent > 0 {
		s.sent--
	}
	if l.Key != "" && (l.again || as == lapsed) {
		s.giveBack(s.takeUnread(func(o *Loan[T]) bool { return o.Key == l.Key }))
	}
	s.wake()
}

// wake tells whoever waits for a change to look again. The lock is held.
func (s *Session[T]) wake() {
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// change is closed by the next wake. The lock is held.
func (s *Session[T]) change() <-chan struct{} {
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	return s.changed
}

// await waits until ok, which is called with the lock held, or until the session or ctx ends.
func (s *Session[T]) await(ctx context.Context, ok func() bool) error {
	for {
		s.mu.Lock()
		met, err, changed := ok(), s.err, s.change()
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
