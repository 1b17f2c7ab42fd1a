package rabbitmq

// The failure headers of a held message say when its wait began. RabbitMQ shows a message only by delivering it, so
// each consumer reads through the hold queue at intervals. Such a pass is a sweep. It returns the messages that are
// due, and renews the others by putting a copy at the end. It avoids just giving them back, because before RabbitMQ 4.3
// that counts as a delivery, and a delivery limit deletes messages.
//
// From 4.3 on there is a fallback for a queue in which renewing does not work: a scan (see hold_sweep.go) takes the
// whole queue, returns what is due, and gives the rest back.
//
// A "foreign" message is one that another client has put into the hold queue. It is given back, and not copied.

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/topology"
)

const (
	// holdWindow is how many held messages are copied at once. A crash can duplicate that many.
	holdWindow = 32

	// clockSkew is how far the clocks of two hosts may be apart, after each is corrected by the broker's.
	clockSkew = time.Minute

	// headerRenewedAt says when a sweep has put this copy into the hold queue.
	headerRenewedAt = broker.HeaderPrefix + "renewed-at"
)

// holdReturner returns held messages to their source when their time is up. See [holdSweep] and [holdSchedule].
//
// It keeps no message between two sweeps: the broker would take that back after its consumer timeout, and an operator
// who ends a hold early must find them all.
type holdReturner struct {
	session  *session
	queue    string        // the hold queue
	hold     time.Duration // how long a message waits there
	schedule holdSchedule
	foreign  foreignMessages // messages in the hold queue that Holdfast did not put there

	// limited means that the hold queue is known to have a delivery limit. One from a policy is not visible.
	limited bool

	// hasPriorities means that a held message had a priority, so the queue may not deliver the oldest first.
	hasPriorities atomic.Bool

	path *returnPath // cached by pathFor; nil until it has had to ask

	ctx           context.Context // ends the polling
	cancel        context.CancelFunc
	cleanupCtx    context.Context // outlives ctx, so that the copies in flight can finish; ends when stop gives up
	cancelCleanup context.CancelFunc
	startOnce     sync.Once
	wg            sync.WaitGroup
}

func newHoldReturner(s *session, limited bool) *holdReturner {
	r := &holdReturner{session: s, queue: topology.Hold(s.sub.Queue), hold: s.sub.Hold, schedule: holdSchedule{hold: s.sub.Hold}, limited: limited}
	r.ctx, r.cancel = context.WithCancel(s.ctx)
	r.cleanupCtx, r.cancelCleanup = context.WithCancel(context.WithoutCancel(s.ctx))
	return r
}

// start starts the polling in the background. Further calls do nothing.
func (r *holdReturner) start() {
	r.startOnce.Do(func() { r.wg.Go(r.run) })
}

// stop ends the returner. It waits until the messages in flight have arrived or gone back, or until ctx ends.
func (r *holdReturner) stop(ctx context.Context) {
	r.cancel()
	r.startOnce.Do(func() {}) // prevents a later start
	stopWatching := context.AfterFunc(ctx, r.cancelCleanup)
	defer stopWatching()
	r.wg.Wait()
}

// onHold is called for each message that the session puts into the hold queue. Polls skip a queue that had only foreign
// messages (aloneAtDepth), so onHold ends that. It also records the message's priority.
func (r *holdReturner) onHold(raw *rawMessage) {
	r.foreign.aloneAtDepth.Store(0)
	r.notePriority(raw.priority)
}

func (r *holdReturner) notePriority(priority uint8) {
	if priority != 0 {
		r.hasPriorities.Store(true)
	}
}

// requeueIsFree reports whether a message that is given back to the hold queue, a quorum queue, keeps its delivery
// count. It does from RabbitMQ 4.3 on.
func (r *holdReturner) requeueIsFree() bool {
	// readcost rates what reading a queue does to its messages. Below the level Costs, a complete read spends nothing.
	return readcost.Of(r.session.conn.server.readFacts(queueInfo{queueType: queueQuorum})).Level < readcost.Costs
}

func (r *holdReturner) now() time.Time { return r.session.broker.clock.now() }

// run sweeps until the returner is stopped. Any error other than a refused copy ends the session.
func (r *holdReturner) run() {
	for {
		pause, err := r.returnDue()
		if r.ctx.Err() != nil {
			return
		}
		if err != nil && !errors.Is(err, broker.ErrRefused) {
			r.session.end(holdError(r.queue, err))
			return
		}
		if r.limited && r.costsForeignDeliveries() {
			return // further sweeps would make the delivery limit drop another client's messages
		}
		if !wait.Sleep(r.ctx, max(pause, time.Millisecond)) {
			return
		}
	}
}

// holdError reports a missing hold queue as a lost attachment, so that the next session declares it again. Otherwise
// the consumer would take it for a missing source.
func holdError(queue string, err error) error {
	if errors.Is(err, broker.ErrMissing) {
		return classified(broker.ErrDetached, "the hold queue %q was deleted while in use", queue)
	}
	return err
}

// returnDue sends back the messages that are due, and returns the pause before the next poll.
func (r *holdReturner) returnDue() (time.Duration, error) {
	s := r.session
	q, err := pollQueue(r.ctx, s.conn, r.queue) // just its depth
	if err != nil {
		return r.schedule.idlePause(), err
	}
	// A sweep needs copies, so it is pointless while the broker blocks publishers. A connection learns of a block only
	// by publishing. So r.now comes first: it waits for any running request for the broker's time, which publishes.
	now := r.now()
	if q.Messages == 0 || s.copies.isBlocked() || r.foreign.areAlone(q.Messages) {
		return r.schedule.pauseWithoutSweep(now), nil
	}
	r.foreign.seen = 0 // the sweep counts them anew
	r.schedule.begin(q.Messages, now)
	if r.hasPriorities.Load() && r.requeueIsFree() { // a sweep's copies would overtake messages of lower priority
		return r.scan()
	}
	sweep := &holdSweep{holdReturner: r, depth: q.Messages}
	err = sweep.run()
	switch {
	case errors.Is(err, errNotRenewed): // copies were refused, or the sweep has met a priority
		return r.scan()
	case r.costsForeignDeliveries(): // each sweep brings another client's messages nearer to a delivery limit
		return r.pauseForForeign(sweep), err
	case sweep.refused > 0: // the source has refused some of the due messages
		return r.schedule.idlePause(), err
	case sweep.ranDry: // another reader may have the other messages
		return r.schedule.pauseWithoutSweep(r.now()), err
	}
	return r.schedule.pauseAfterSweep(r.now()), err
}

// remaining returns how long a message with these failure headers still waits. A message without them, or without a
// time of failure, is due at once. So is one that claims to have failed in the future, which might otherwise wait for
// ever.
func (r *holdReturner) remaining(c *broker.Capture, now time.Time) time.Duration {
	if c == nil || c.FailedAt.IsZero() || c.FailedAt.Sub(now) > clockSkew {
		return 0
	}
	return c.FailedAt.Add(r.hold).Sub(now)
}

// publishReturn publishes a copy of a held message to its source, with its failure headers unchanged. A message that
// exceeds the broker's size limit is parked instead, if it has failure headers. If publishReturn returns an error,
// nothing was published and done is not called.
func (r *holdReturner) publishReturn(ctx context.Context, raw *rawMessage, done func(error)) error {
	s := r.session
	path, err := r.pathFor(ctx, raw.msg.Origin.Key)
	if errors.Is(err, broker.ErrPermission) {
		// Report it as a refused copy. Another error would end the session, and stop the consuming of the source too.
		s.notify(broker.Notice{Kind: broker.NoticeWarning, Text: "a held message cannot return with its routing key: " + unprefixedText(err)})
		return classified(broker.ErrRefused, "%s", unprefixedText(err))
	}
	if err != nil {
		return err
	}
	if raw.capture == nil {
		s.notify(broker.Notice{Kind: broker.NoticeWarning, Text: noCaptureWarning(r.queue, raw.captureErr)})
	}
	// With finalHeaderLimit, the headers are cut if necessary, so the ignored result, "fits", is true.
	m, size, _ := raw.copyWithCapture(filterHeaders(raw.msg.Headers, keptOnCopy), raw.capture, finalHeaderLimit, s.conn.endpoint.user)
	id := ""
	if raw.capture != nil {
		id = raw.capture.ID
	}
	s.copies.publish(&publishRequest{exchange: path.exchange(), key: path.key(raw.msg.Origin.Key), msg: m, size: size + len(m.Body), done: func(err error) {
		switch {
		case err == nil:
			s.notify(broker.Notice{Kind: broker.NoticeReturned, Text: id})
		case sizeLimit(err) > 0 && raw.capture != nil: // too large; park records that in the failure headers
			r.park(raw, done)
			return
		case errors.Is(err, broker.ErrRefused):
			s.notify(broker.Notice{Kind: broker.NoticeWarning, Text: "held message " + id + " cannot return yet: " + unprefixedText(err)})
		}
		done(err)
	}})
	return nil
}

// publishRenewal puts a copy at the end of the hold queue. It is due at the same time, and its delivery count is 0.
func (r *holdReturner) publishRenewal(raw *rawMessage, done func(error)) {
	s := r.session
	// The copy fits, as in publishReturn.
	m, _, _ := raw.copyWithCapture(filterHeaders(raw.msg.Headers, keptOnCopy), raw.capture, finalHeaderLimit, s.conn.endpoint.user)
	m.Headers[headerRenewedAt] = r.now().UTC().Format(time.RFC3339Nano)
	s.copies.publish(&publishRequest{exchange: s.names.Exchange(), key: r.queue, msg: m, done: done})
}

// pathFor returns the route back to the source for a message with this routing key. The plain route replaces the key by
// the source's name. A second route keeps the key, but exists only if some consumer is configured for it. pathFor asks
// the broker about that once.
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

// park moves a held message that has become too large to return to the parked queue, where it waits for a person. If
// many such messages stayed, their refusals would end each sweep early, and keep the others from returning.
func (r *holdReturner) park(raw *rawMessage, done func(error)) {
	s, c := r.session, *raw.capture
	c.Reason = broker.ReasonOversize
	// The headers fit, as in publishReturn. A body that is too large is stored in parts.
	m, _, _ := raw.copyWithCapture(filterHeaders(raw.msg.Headers, keptOnCopy), &c, finalHeaderLimit, s.conn.endpoint.user)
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
