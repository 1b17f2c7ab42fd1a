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
	// maxHoldPollInterval is the longest time between two polls of the hold queue: another process may
	// hold for a shorter time than this one.
	maxHoldPollInterval = 30 * time.Second

	// holdWindow is how many messages are on their way back at once.
	holdWindow = 32

	// clockSkew is how far the corrected clocks of two hosts may be apart.
	clockSkew = time.Minute
)

// holdReturner returns held messages to their queue when their time is up.
//
// It never keeps one while it waits: the broker takes back a message that is held for longer than its
// consumer timeout, 30 minutes by default, and an operator who ends a hold early must find them all.
// So it reads the first message, requeues it, and sleeps. The order of the queue is the order in which
// they become due, which is why a queueScanner requeues in order.
type holdReturner struct {
	session *session
	queue   string
	hold    time.Duration

	// pollsAreCounted means that each poll counts towards a delivery limit, so the next must wait until
	// the first message is due.
	pollsAreCounted bool

	path *returnPath // nil until the first message returns

	foreignSeen int // how many messages of somebody else the last pass has met
	warnForeign sync.Once

	ctx           context.Context // ends the polling
	cancel        context.CancelFunc
	cleanupCtx    context.Context // also ends the returns in flight
	cancelCleanup context.CancelFunc
	startOnce     sync.Once
	wg            sync.WaitGroup
}

func newHoldReturner(s *session, charged bool) *holdReturner {
	r := &holdReturner{session: s, queue: topology.Hold(s.sub.Queue), hold: s.sub.Hold, pollsAreCounted: charged}
	r.ctx, r.cancel = context.WithCancel(s.ctx)
	r.cleanupCtx, r.cancelCleanup = context.WithCancel(context.WithoutCancel(s.ctx))
	return r
}

// start starts it, once.
func (r *holdReturner) start() {
	r.startOnce.Do(func() { r.wg.Go(r.run) })
}

// stop ends the returner. It waits until the messages in flight have arrived or gone back, or until ctx ends.
func (r *holdReturner) stop(ctx context.Context) {
	r.cancel()
	r.startOnce.Do(func() {}) // prevents a later start
	defer context.AfterFunc(ctx, r.cancelCleanup)()
	r.wg.Wait()
}

func (r *holdReturner) run() {
	for {
		wait, err := r.returnDue()
		if r.ctx.Err() != nil || r.pollsAreCounted && r.foreignSeen > 0 {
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

// returnDue sends back the messages that are due, up to the first that is not, and says how long to wait for that one.
func (r *holdReturner) returnDue() (time.Duration, error) {
	s := r.session
	wait := min(max(r.hold, time.Millisecond), maxHoldPollInterval)
	refused := 0
	r.foreignSeen = 0
	_, err := queueScanner{
		conn: s.conn, names: s.names, queue: r.queue, window: holdWindow, queueType: queueQuorum, copies: s.copies, cleanupCtx: r.cleanupCtx,
		publish: r.publishReturn,
		onCopyFailed: func(_ *broker.Sifted, _ *broker.Stored, err error) error {
			refused++
			if errors.Is(err, broker.ErrRefused) && refused <= holdWindow/2 {
				return nil
			}
			return err
		},
		pick: func(_ context.Context, m *broker.Stored) (broker.Action, error) {
			if !r.isHeld(m) {
				return r.skipForeign(), nil
			}
			left := r.remaining(m.Capture, s.broker.clock.now())
			if left <= 0 {
				return broker.Action{Verb: broker.VerbCopy}, nil
			}
			if r.pollsAreCounted {
				wait = left
			}
			wait = min(wait, left)
			return broker.Action{Verb: broker.VerbStop}, nil
		},
	}.run(r.ctx)
	return wait, err
}

// remaining is how long a message with these failure headers still waits; without any it goes back at
// once. So does one that failed in the future: at the head of the queue it would keep all others
// waiting for as long.
func (r *holdReturner) remaining(c *broker.Capture, now time.Time) time.Duration {
	if c == nil || c.FailedAt.IsZero() || c.FailedAt.Sub(now) > clockSkew {
		return 0
	}
	return c.FailedAt.Add(r.hold).Sub(now)
}

// publishReturn sends a held message back to its source, with its failure headers unchanged.
func (r *holdReturner) publishReturn(ctx context.Context, l *rawMessage, _ broker.Action, done func(error)) error {
	s := r.session
	path, err := r.pathFor(ctx, l.msg.Origin.Key)
	if errors.Is(err, broker.ErrPermission) { // ending the session would also stop the work
		s.notify(broker.Notice{Kind: broker.NoticeWarning, Text: "a held message cannot return with its routing key: " + unprefixedText(err)})
		return classified(broker.ErrRefused, "%s", unprefixedText(err))
	}
	if err != nil {
		return err
	}
	if l.capture == nil {
		s.notify(broker.Notice{Kind: broker.NoticeWarning, Text: noCaptureWarning(r.queue, l.captureErr)})
	}
	m, size, _ := l.copyWithCapture(filterHeaders(l.msg.Headers, keptOnCopy), l.capture, finalHeaderLimit, s.conn.endpoint.user) // always fits with finalHeaderLimit
	id := ""
	if l.capture != nil {
		id = l.capture.ID
	}
	s.copies.publish(&publishRequest{exchange: path.exchange(), key: path.key(l.msg.Origin.Key), msg: m, size: size + len(m.Body), done: func(err error) {
		switch {
		case err == nil:
			s.notify(broker.Notice{Kind: broker.NoticeReturned, Text: id})
		case sizeLimit(err) > 0 && l.capture != nil:
			r.park(l, done)
			return
		case errors.Is(err, broker.ErrRefused):
			s.notify(broker.Notice{Kind: broker.NoticeWarning, Text: "held message " + id + " cannot return yet: " + unprefixedText(err)})
		}
		done(err)
	}})
	return nil
}

func (r *holdReturner) pathFor(ctx context.Context, originalKey string) (returnPath, error) {
	s := r.session
	if originalKey == s.sub.Queue { // every path keeps this key
		return s.returnPath, nil
	}
	if r.path == nil {
		d := &declarer{layout: s.broker.layout(s.conn, s.sub), ctx: ctx, conn: s.conn}
		defer d.close()
		path, err := d.findReturnPath()
		if err != nil {
			return path, err
		}
		r.path = &path
	}
	return *r.path, nil
}

// park takes a message out of the hold that has become too large to return. Many of them would stop the others.
func (r *holdReturner) park(l *rawMessage, done func(error)) {
	s, c := r.session, *l.capture
	c.Reason = broker.ReasonOversize
	m, _, _ := l.copyWithCapture(filterHeaders(l.msg.Headers, keptOnCopy), &c, finalHeaderLimit, s.conn.endpoint.user) // always fits with finalHeaderLimit
	s.copies.publishOrSplit(&publishRequest{exchange: s.names.Exchange(), key: s.parked, msg: m, done: func(err error) {
		what := "was parked"
		if err != nil {
			what = "cannot be parked yet: " + unprefixedText(err)
		}
		s.notify(broker.Notice{Kind: broker.NoticeWarning, Text: "held message " + c.ID + " is larger than the broker's max_message_size, and " + what})
		done(err)
	}})
}

func noCaptureWarning(queue string, err error) string {
	text := "a message in hold queue " + queue + " has no failure headers and goes back at once"
	if err != nil {
		text += ": " + unprefixedText(err)
	}
	return text
}
