package rabbitmq

import (
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/topology"
)

// The failure headers of a held message say when its wait began. RabbitMQ shows a message only by delivering it, so
// each consumer reads through the hold queue at intervals. Such a pass is a sweep. It returns the messages that are
// due, and renews the others by putting a copy at the end. It avoids just giving them back, because before RabbitMQ 4.3
// that counts as a delivery, and a delivery limit deletes messages.
//
// From 4.3 on there is a fallback for a queue in which renewing does not work: a scan (see hold_sweep.go) takes the
// whole queue, returns what is due, and gives the rest back.
//
// A "foreign" message is one that another client has put into the hold queue. It is given back, and not copied.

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
// exceeds the broker's size limit is parked instead, if it has failure headers.
func (r *holdReturner) publishReturn(raw *rawMessage, done func(error)) {
	s := r.session
	path := s.returnPath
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
}

// publishRenewal puts a copy at the end of the hold queue. It is due at the same time, and its delivery count is 0.
func (r *holdReturner) publishRenewal(raw *rawMessage, done func(error)) {
	s := r.session
	// The copy fits, as in publishReturn.
	m, _, _ := raw.copyWithCapture(filterHeaders(raw.msg.Headers, keptOnCopy), raw.capture, finalHeaderLimit, s.conn.endpoint.user)
	m.Headers[headerRenewedAt] = r.now().UTC().Format(time.RFC3339Nano)
	s.copies.publish(&publishRequest{exchange: s.names.Exchange(), key: r.queue, msg: m, done: done})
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

// A sweep is costly for a long queue, so this section trades the time between sweeps against how late a message may
// return.
//
// A poll asks for the queue's depth, and starts a sweep if there are messages. A sweep that finds nothing to do ends
// after its first message.

const (
	// maxHoldPollInterval is the usual bound on the time between two polls of the hold queue. So it bounds how long a
	// consumer overlooks the messages that other replicas have held, or that a reader has given back.
	maxHoldPollInterval = 20 * time.Second

	// hiddenPollInterval applies while the queue seems empty, but another reader may have its messages unacknowledged.
	hiddenPollInterval = 2 * time.Second

	// Each message adds intervalPerMessage to the time between two sweeps, and so does each bytesPerMessage of its body.
	intervalPerMessage = 10 * time.Millisecond
	bytesPerMessage    = 16 << 10

	// maxIntervalPercent bounds the time between two sweeps, and so how late a message can be, in percent of the hold.
	// It is a little over a quarter, so that four such intervals cover a hold even if one of them was cut a little
	// short. The fourth read then finds the message due, instead of leaving it for a fifth.
	maxIntervalPercent = 27

	// These divide the interval to give the margins of [holdSchedule.noteEnqueued].
	narrowMarginDivisor = 20
	wideMarginDivisor   = 8

	// The arguments of [holdSchedule.interval].
	whenDue    = true
	whenNotDue = false
)

// holdSchedule decides how far a sweep goes, and when the next begins.
//
// Each message should be read once in an interval. Its headers say when it was enqueued, so a sweep ends at the first
// recent one: those behind it came later still. Replicas thus share the work without a lock, and a restart does not
// repeat it.
type holdSchedule struct {
	hold time.Duration

	nextDue  time.Time // the earliest end of a hold that is known, or zero
	bodySize int       // the moving average of the messages' sizes

	// These describe the current or last sweep.
	began     time.Time
	depth     int
	urgent    bool      // a message was known to be due when it began, so the shorter interval applies
	hasWork   bool      // it has met a message that was too old to skip
	readSince time.Time // every message was read or enqueued since then
}

// begin starts a sweep of a queue with this depth.
func (h *holdSchedule) begin(depth int, now time.Time) {
	h.began = now
	h.readSince = now
	h.depth = depth
	h.hasWork = false
	h.urgent = !h.nextDue.IsZero() && !h.nextDue.After(now)
	if h.urgent {
		h.nextDue = time.Time{} // that time is past; noteWaiting learns the next one
	}
}

// noteWaiting records a message that is not due yet.
func (h *holdSchedule) noteWaiting(due time.Time, bodySize int) {
	if h.nextDue.IsZero() || due.Before(h.nextDue) {
		h.nextDue = due
	}
	h.bodySize += (bodySize - h.bodySize) / min(h.depth, holdWindow) // an average over about one batch
}

// interval returns the time between two reads of a message. It grows with the queue's depth and the size of its
// messages. Unless a message is due (urgent), it is at least maxHoldPollInterval. In any case it is at most
// maxIntervalPercent of the hold.
func (h *holdSchedule) interval(urgent bool) time.Duration {
	weight := 1 + h.bodySize/bytesPerMessage // of an average message
	interval := time.Duration(h.depth) * time.Duration(weight) * intervalPerMessage
	if !urgent {
		interval = max(interval, maxHoldPollInterval)
	}
	return min(interval, h.hold/100*maxIntervalPercent)
}

// noteEnqueued reports whether a message that was enqueued at that time is too recent to need this sweep. If so, it
// moves readSince back to that time, and otherwise it sets hasWork.
//
// A message counts as old a margin before its interval is over. The margin is wider once the sweep has work, so that it
// also takes the messages that would need a sweep soon. Otherwise sweeps would be tiny, and never pause.
func (h *holdSchedule) noteEnqueued(at, now time.Time) (recent bool) {
	interval := h.interval(h.urgent)
	margin := interval / narrowMarginDivisor
	if h.hasWork {
		margin = interval / wideMarginDivisor
	}
	// Each host's clock is within clockTolerance of the broker's. A time further ahead than twice that is wrong, and
	// must not end the sweep.
	isInFuture := at.Sub(now) > 2*clockTolerance
	isOld := h.began.Sub(at) >= interval-margin
	if isInFuture || isOld {
		h.hasWork = true
		return false
	}
	if at.Before(h.readSince) {
		h.readSince = at
	}
	return true
}

// untilNextSweep returns the time until a message needs to be read: after the usual interval, or earlier if one is due
// and the shorter, urgent interval has passed.
func (h *holdSchedule) untilNextSweep(now time.Time) time.Duration {
	passed := now.Sub(h.readSince)
	pause := h.interval(whenNotDue) - passed
	if h.nextDue.IsZero() {
		return pause
	}
	urgentPause := max(h.nextDue.Sub(now), h.interval(whenDue)-passed)
	return min(pause, urgentPause)
}

// pauseAfterSweep returns the pause until the next poll, which may come before a sweep is needed. Such an early poll
// usually reads just one message. If another reader has given messages back, which can raise their delivery counts,
// that one is marked as redelivered, and the sweep goes on.
func (h *holdSchedule) pauseAfterSweep(now time.Time) time.Duration {
	return min(h.untilNextSweep(now), maxHoldPollInterval)
}

// pauseWithoutSweep returns the pause after a poll that made no sweep, or found fewer messages than expected. It is
// short if the queue had messages lately, because its depth leaves out those that another reader has at the moment.
func (h *holdSchedule) pauseWithoutSweep(now time.Time) time.Duration {
	if now.Sub(h.began) < h.hold { // a sweep begins only if there are messages, and those may still be held
		return min(h.hold, hiddenPollInterval)
	}
	return h.idlePause()
}

// idlePause returns the pause when there is no reason to poll sooner.
func (h *holdSchedule) idlePause() time.Duration { return min(h.hold, maxHoldPollInterval) }

// One host writes when a held message's wait began and another may read it, so both go by the broker's clock.

const (
	// clockTolerance is how far a host's clock may be from the broker's before it is corrected. The broker reports whole
	// seconds.
	clockTolerance = 2 * time.Second

	// clockSyncTimeout is how long the broker may take to report its time. A broker that is short of memory does not
	// answer.
	clockSyncTimeout = time.Second

	// clockSyncInterval is how long an answer stays valid.
	clockSyncInterval = time.Hour
)

// brokerClock corrects the host's clock by the broker's. Between two answers from the broker it goes by the monotonic
// clock of the process, which does not jump.
type brokerClock struct {
	host func() time.Time // the host's wall clock, which may be wrong and may jump

	mu         sync.Mutex
	syncedTime time.Time // the broker's time at syncedAt, or at first the host's; Round(0) strips a monotonic reading
	syncedAt   time.Time // when syncedTime was set; only the monotonic reading matters
	syncedConn *conn     // the connection on which the broker was last asked
}

func newBrokerClock(host func() time.Time) *brokerClock {
	if host == nil {
		host = time.Now
	}
	return &brokerClock{host: host, syncedTime: host().Round(0), syncedAt: time.Now()}
}

// offset returns how far the host's clock is behind the broker's, or 0 within clockTolerance.
func (c *brokerClock) offset() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	brokerNow := c.syncedTime.Add(time.Since(c.syncedAt))
	behind := brokerNow.Sub(c.host().Round(0))
	if behind.Abs() < clockTolerance {
		return 0
	}
	return behind
}

// now returns the corrected time.
func (c *brokerClock) now() time.Time { return c.host().Add(c.offset()) }

// startSync asks the broker for its time in the background, once for each connection and again when the answer is old.
// It holds the lock until the answer comes, so readers of the clock wait for it. Without an answer, the clock goes on
// from the last known time, which is at first the host's.
func (c *brokerClock) startSync(s *session) {
	c.mu.Lock()
	if c.syncedConn == s.conn && time.Since(c.syncedAt) < clockSyncInterval {
		c.mu.Unlock()
		return
	}
	c.syncedConn = s.conn
	s.clockSync.add()
	s.broker.connUsers.Go(func() { // the goroutine takes over the lock; Broker.Close waits for it
		defer s.clockSync.done()
		defer c.mu.Unlock()
		ctx, cancel := context.WithTimeout(s.ctx, clockSyncTimeout)
		defer cancel()
		if at, err := brokerTime(ctx, s); err == nil && !at.IsZero() {
			c.syncedTime = at.Add(time.Second / 2) // the middle of the second that the broker reports
			c.syncedAt = time.Now()
		} else if s.ctx.Err() != nil {
			// The session has ended too early, so the next one asks again.
			c.syncedConn = nil
		}
	})
}

// awaitClockSync waits for the request that startSync has begun on this session, if there is one.
func (s *session) awaitClockSync(ctx context.Context) {
	select {
	case <-s.clockSync.wait():
	case <-ctx.Done():
	}
}

// brokerTime returns the broker's time, in whole seconds. AMQP has no request for it, but the broker timestamps each
// dead letter. So this publishes a message to an exclusive queue and rejects it. The queue dead-letters it back to
// itself, with the time in x-death. The result is zero if that header has no time.
func brokerTime(ctx context.Context, s *session) (time.Time, error) {
	ch, err := openChannel(ctx, s.conn)
	if err != nil {
		return time.Time{}, err
	}
	exchange, name := s.names.Exchange(), s.names.Exchange()+".clock."+rand.Text()
	defer func() {
		cleanupCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), clockSyncTimeout)
		defer cancel()
		// If this fails, the broker deletes the exclusive queue with the connection.
		_ = callErr(cleanupCtx, s.conn, func() error {
			_, err := ch.QueueDelete(name, evenIfUsed, evenIfNotEmpty, awaitReply)
			return err
		})
		_ = closeChannel(cleanupCtx, s.conn, ch)
	}()
	var feed <-chan amqp.Delivery
	err = callEach(ctx, s.conn,
		func() error {
			_, err := ch.QueueDeclare(name, notDurable, noAutoDelete, exclusive, awaitReply, amqp.Table{topology.ArgDeadLetterExchange: exchange, topology.ArgDeadLetterKey: name})
			return err
		},
		func() error { return ch.QueueBind(name, name, exchange, awaitReply, nil) },
		func() (err error) {
			feed, err = ch.Consume(name, "", manualAck, exclusive, allowLocal, awaitReply, nil)
			return err
		})
	if err != nil {
		return time.Time{}, err
	}
	// The outcome is ignored: if the publish fails, nothing arrives, and ctx ends the wait.
	s.copies.publish(&publishRequest{exchange: exchange, key: name, msg: amqp.Publishing{Headers: amqp.Table{}}, done: func(error) {}})
	for {
		select {
		case m := <-feed: // the message comes twice: first to be rejected, and then with x-death
			if deaths, _ := m.Headers[headerDeath].([]any); len(deaths) > 0 {
				latest, _ := deaths[0].(amqp.Table)
				at, _ := latest[deathTime].(time.Time)
				return at, nil
			}
			if err := m.Reject(noRequeue); err != nil {
				return time.Time{}, err
			}
		case <-ctx.Done():
			return time.Time{}, ctx.Err()
		}
	}
}
