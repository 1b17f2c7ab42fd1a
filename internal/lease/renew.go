package lease

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// keep renews the leases of all messages in hand, waiting or running. It renews each after a third of its time, so that the
// lease survives a failed request. JetStream has its own session, and its own rule in broker/jetstream/lease.go.
func (s *Session[T]) keep() {
	tick := time.NewTicker(max(s.terms.Lease/6, 10*time.Millisecond))
	defer tick.Stop()
	for {
		select {
		case <-tick.C: // its value is when the tick was due, not now
			now := time.Now()
			s.letGo(now)
			s.renew(now)
		case <-s.done:
			return
		}
	}
}

// renew renews the leases that are due, in the background: a hung request must not block others or look like a stall.
func (s *Session[T]) renew(now time.Time) {
	if list := s.due(now); len(list) > 0 {
		s.Go(func() { s.renewed(list, now, s.lender.Renew(list)) })
	}
}

// Insist hedges a renewal that is safe to request twice. A request with no response after a quarter of a lease may be lost
// or just slow, so Insist sends a second one and takes the first good answer. It cancels the other request, which could
// otherwise undo a later release of the message.
func Insist[T any](ctx context.Context, lease time.Duration, ask func(context.Context) (answer T, good bool)) T {
	ctx, cut := context.WithCancel(ctx)
	defer cut()
	type result struct {
		answer T
		good   bool
	}
	results := make(chan result, 2)
	try := func() {
		answer, good := ask(ctx)
		results <- result{answer, good}
	}
	go try()
	select {
	case r := <-results:
		return r.answer
	case <-time.After(lease / 4):
	}
	go try()
	r := <-results
	if !r.good {
		r = <-results
	}
	return r.answer
}

// letGo drops loans that the broker may have given to another consumer by now. If they expired because the broker was
// unreachable, the session ends: it cannot settle anything.
func (s *Session[T]) letGo(now time.Time) {
	s.mu.Lock()
	if now.Sub(s.ticked) > s.terms.Lease/2 {
		s.woke = now
	}
	s.ticked = now
	s.forgetCopies(now)
	lost := 0
	for l := range s.all {
		if l.state == open && l.over(now) && !l.renewal {
			s.unread = slices.DeleteFunc(s.unread, func(o *Loan[T]) bool { return o == l })
			s.drop(l, lapsed)
			lost++
		}
	}
	why := s.unkept
	s.mu.Unlock()
	if lost == 0 {
		return
	}
	s.Notify(broker.NoticeWarning, fmt.Sprintf("%d messages were not settled before their leases ended, and come again", lost))
	if errors.Is(why, broker.ErrUnreachable) {
		s.End(why)
	}
}

// due marks and returns the loans that need renewal now.
func (s *Session[T]) due(now time.Time) (list []*Loan[T]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for l := range s.all {
		ours := l.state <= settling && !l.over(now) && !l.renewal
		lasts := l.Ends.IsZero() || l.Ends.Sub(l.until) >= time.Second
		if ours && lasts && l.until.Sub(now) < s.terms.Lease*2/3 {
			l.renewal = true
			list = append(list, l)
		}
	}
	return list
}

// renewed records the results. Temporary failures are retried on the next tick. A response that arrives after the lease
// ended does not show when the broker got the request. In that case work in progress continues, and messages not yet started
// are left to other consumers.
func (s *Session[T]) renewed(list []*Loan[T], began time.Time, errs []error) {
	var after []func()
	s.mu.Lock()
	now := time.Now()
	for i, l := range list {
		l.renewal = false
		l.expired = l.expired || l.over(now)
		switch s.unkept = errs[i]; {
		case errors.Is(errs[i], ErrGone):
			l.until = began
		case errs[i] == nil && (l.begun || !l.over(now)):
			l.until = began.Add(Sure(l.Span(began)))
		}
		if l.after != nil {
			after = append(after, l.after)
			l.after = nil
		}
	}
	s.wake()
	s.mu.Unlock()
	for _, tell := range after {
		tell()
	}
}

// Began returns the start of the lease for a message that the broker pushes now. After a stall of the process, the message
// may have sat in the connection for any length of time, so its lease counts as expired.
func (s *Session[T]) Began(now time.Time) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.ticked) > s.terms.Lease/2 || now.Sub(s.woke) < time.Second {
		return now.Add(-s.terms.Lease)
	}
	return now
}
