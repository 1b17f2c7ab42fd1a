package rabbitmq

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/topology"
)

const (
	// holdLook is the longest time between two looks of the returner: another process may hold for a shorter time than this
	// one.
	holdLook = 30 * time.Second

	// holdWindow is how many messages are on their way back at once.
	holdWindow = 32

	// clockSkew is how far the corrected clocks of two hosts may be apart.
	clockSkew = time.Minute
)

// returner returns held messages to their queue when their time is up.
//
// It never keeps one while it waits: the broker takes back a message that is held for longer than its consumer timeout,
// 30 minutes by default, and an operator who ends a hold early must find them all. So it looks at the first message,
// gives it back, and sleeps. The order of the queue is the order in which they become due, which is why a sieve gives
// back in order.
type returner struct {
	session *session
	queue   string
	hold    time.Duration

	// charged: each look is counted towards a limit, so do not look again before the first message is due.
	charged bool

	foreign     int // how many messages of somebody else the last pass has met
	warnForeign sync.Once

	ctx    context.Context // ends the looking
	cancel context.CancelFunc
	last   context.Context // also ends the returns in flight
	cut    context.CancelFunc
	once   sync.Once
	wg     sync.WaitGroup
}

func newReturner(s *session, charged bool) *returner {
	r := &returner{session: s, queue: topology.Hold(s.sub.Queue), hold: s.sub.Hold, charged: charged}
	r.ctx, r.cancel = context.WithCancel(s.ctx)
	r.last, r.cut = context.WithCancel(context.WithoutCancel(s.ctx))
	return r
}

// start starts it, once.
func (r *returner) start() {
	r.once.Do(func() { r.wg.Go(r.run) })
}

// stop ends the returner. It waits until the messages in flight have arrived or gone back, or until ctx ends.
func (r *returner) stop(ctx context.Context) {
	r.cancel()
	r.once.Do(func() {}) // prevents a later start
	defer context.AfterFunc(ctx, r.cut)()
	r.wg.Wait()
}

func (r *returner) run() {
	for {
		wait, err := r.pass()
		if r.ctx.Err() != nil || r.charged && r.foreign > 0 {
			return
		}
		if err != nil && !errors.Is(err, broker.ErrRefused) {
			r.session.end(holdError(r.queue, err))
			return
		}
		timer := time.NewTimer(wait)
		select {
		case <-timer.C:
		case <-r.ctx.Done():
			timer.Stop()
			return
		}
	}
}

// holdError keeps a missing hold queue from being taken for a missing source:
// the next session declares it again.
func holdError(queue string, err error) error {
	if errors.Is(err, broker.ErrMissing) {
		return classified(broker.ErrDetached, "the hold queue %q was deleted while in use", queue)
	}
	return err
}

// pass sends back the messages that are due, up to the first that is not, and says how long to wait for that one.
func (r *returner) pass() (time.Duration, error) {
	s := r.session
	wait := min(max(r.hold, time.Millisecond), holdLook)
	refused := 0
	r.foreign = 0
	_, err := sieve{
		conn: s.conn, names: s.names, queue: r.queue, window: holdWindow, kind: kindQuorum, copies: s.copies, last: r.last,
		carry: r.carry,
		failed: func(_ *broker.Sifted, _ *broker.Stored, err error) error {
			if refused++; errors.Is(err, broker.ErrRefused) && refused <= holdWindow/2 {
				return nil
			}
			return err
		},
		pick: func(_ context.Context, m *broker.Stored) (broker.Action, error) {
			if !r.held(m) {
				return r.leave(), nil
			}
			left := r.left(m.Capture, s.broker.clock.now())
			if left <= 0 {
				return broker.Action{Verb: broker.VerbCopy}, nil
			}
			if r.charged {
				wait = left
			}
			wait = min(wait, left)
			return broker.Action{Verb: broker.VerbStop}, nil
		},
	}.run(r.ctx)
	return wait, err
}

// left is how long a message with this capture still waits; without one it
// goes back at once. So does one that failed in the future: at the head of the
// queue it would keep all others waiting for as long.
func (r *returner) left(c *broker.Capture, now time.Time) time.Duration {
	if c == nil || c.FailedAt.IsZero() || c.FailedAt.Sub(now) > clockSkew {
		return 0
	}
	return c.FailedAt.Add(r.hold).Sub(now)
}

// carry returns the copy as it is: what was captured when it failed stays
// true.
func (r *returner) carry(_ context.Context, l *letter, _ broker.Action, done func(error)) error {
	s := r.session
	if l.capture == nil {
		s.notify(broker.Notice{Kind: broker.NoticeWarning, Text: noCapture(r.queue, l.captureErr)})
	}
	m, size, _ := l.captured(pick(l.msg.Headers, carried), l.capture, restLimit, s.conn.at.user) // always fits with restLimit
	id := ""
	if l.capture != nil {
		id = l.capture.ID
	}
	s.copies.publish(&job{exchange: s.names.Return(), key: s.sub.Queue, msg: m, size: size + len(m.Body), done: func(err error) {
		switch {
		case err == nil:
			s.notify(broker.Notice{Kind: broker.NoticeReturned, Text: id})
		case sizeLimit(err) > 0 && l.capture != nil:
			r.park(l, done)
			return
		case errors.Is(err, broker.ErrRefused):
			s.notify(broker.Notice{Kind: broker.NoticeWarning, Text: "held message " + id + " cannot return yet: " + textOf(err)})
		}
		done(err)
	}})
	return nil
}

// park takes a message out of the hold that has become too large to return. Many of them would stop the others.
func (r *returner) park(l *letter, done func(error)) {
	s, c := r.session, *l.capture
	c.Reason = broker.ReasonOversize
	m, _, _ := l.captured(pick(l.msg.Headers, carried), &c, restLimit, s.conn.at.user) // always fits with restLimit
	s.copies.park(&job{exchange: s.names.Exchange(), key: s.parked, msg: m, done: func(err error) {
		what := "was parked"
		if err != nil {
			what = "cannot be parked yet: " + textOf(err)
		}
		s.notify(broker.Notice{Kind: broker.NoticeWarning, Text: "held message " + c.ID + " is larger than the broker's max_message_size, and " + what})
		done(err)
	}})
}

func noCapture(queue string, err error) string {
	text := "a message in hold queue " + queue + " carries no capture and goes back at once"
	if err != nil {
		text += ": " + textOf(err)
	}
	return text
}
