package rabbitmq

// This file is one pass of a scan. It takes messages from a queue, and asks the caller's pick function about each. A
// message that is kept stays unacknowledged until the end. One that is copied, as in a replay, is acknowledged once the
// copy is confirmed. A very large message may lie in the queue in several parts, which are joined before pick sees it.
// Start reading at [queueScanner.run].
//
// Messages that are kept are given back (requeued) at the end. A quorum queue may count that as a delivery, and drops a
// message at its delivery limit. So a scan replaces a message that is near the limit by a fresh copy, and counts the
// queue again afterwards.

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
)

const (
	// scanIdlePoll is how long a scan waits for a message before it checks the queue's depth.
	// scanStallTimeout is how long it waits if messages are ready but none arrives.
	scanIdlePoll     = 200 * time.Millisecond
	scanStallTimeout = 10 * time.Second

	// maxCopiesInFlight is how many messages may be copied and not yet removed. A killed process leaves at
	// most that many in both places, plus those whose removal the broker has not read.
	maxCopiesInFlight = 48

	// recountTimeout is the longest that a scan waits for the queue to count requeued messages again. It
	// asks every recountPoll.
	recountTimeout = 2 * time.Second
	recountPoll    = 5 * time.Millisecond
)

// queueScanner holds the settings of a pass. Nothing is requeued before its end, since it would come round again.
type queueScanner struct {
	conn          *conn
	names         names
	queue         string
	limit         int // 0: as many as wait
	window        int // how many messages it reads ahead at first
	queueType     queueType
	awaitRequeued bool // return only when what was kept is counted again

	// maxUnackedTime is how long a message may stay unacknowledged; 0 is no bound.
	maxUnackedTime time.Duration

	// useGet reads with basic.get instead of a consumer, because an auto-delete queue goes with its last consumer.
	useGet bool

	// singly reads ahead as little as possible, because each message that is taken gets marked as redelivered.
	singly bool

	// native fills [broker.Stored].Native, the details that a later replay from a database needs. save, which may be
	// nil, writes messages to a file if the broker has dropped them and they cannot be put back.
	native bool
	save   broker.Rescue

	// These are unset for a consumer's scans of its hold queue, and for repairs. cost says whether reading counts
	// towards a delivery limit. readSession spans all scans of one command. staysOpen leaves the messages
	// unacknowledged for the next of those, which then sees them without another delivery: an "open read".
	broker      *Broker
	cost        readcost.Cost
	readSession *readcost.Session
	staysOpen   bool

	// onCopyFailed is called for a message that stays because its copy failed. If it returns an error, the
	// scan ends.
	onCopyFailed func(*broker.Sifted, *broker.Stored, error) error

	// copies publishes the copies. cleanupCtx bounds the cleanup after the scan has ended.
	copies     *publisher
	cleanupCtx context.Context

	pick       func(context.Context, *broker.Stored) (broker.Action, error)
	onProgress func(broker.Sifted)

	// publish publishes what the action asks for. An error says that nothing was
	// published; otherwise done is called once with the outcome.
	publish func(ctx context.Context, raw *rawMessage, a broker.Action, done func(error)) error
}

// scanRun is one run of a queueScanner. One goroutine drives it; copies complete in others.
type scanRun struct {
	queueScanner
	ch           *amqp.Channel
	closedError  func() error // why the channel is closed
	reader       *queueReader
	cancel       context.CancelCauseFunc
	inflight     inflightCounter   // the copies and removals that finish waits for
	copySlots    chan struct{}     // one for each message that is copied and not yet removed
	failedCopies chan messageParts // those whose copies failed
	parts        partJoiner        // collects the parts of split messages

	beforeReturn amqp.Queue // the queue's counts just before the requeue, if that may drop messages

	began    time.Time // when its first message was asked for
	depth    int       // of the queue, when the pass began
	changes  bool      // pick has chosen to remove a message
	refused  bool      // checkFirstMessage has refused the scan, because of the delivery limit
	replaced int       // how many messages were replaced by copies, to stay below that limit

	mu         sync.Mutex
	totals     broker.Sifted
	removed    int // how many deliveries were removed: each part counts
	unresolved int // copied, and neither removed nor reported as failed
}

func (scanner queueScanner) newRun() *scanRun {
	// failedCopies has room for every copy in flight, and one to spare: fail reports from other goroutines, which must
	// not block.
	return &scanRun{
		queueScanner: scanner,
		copySlots:    make(chan struct{}, maxCopiesInFlight),
		failedCopies: make(chan messageParts, maxCopiesInFlight+1),
	}
}

// run makes one pass, and returns its totals.
func (scanner queueScanner) run(ctx context.Context) (broker.Sifted, error) {
	s := scanner.newRun()
	if err := s.readDepth(ctx); err != nil || s.limit == 0 { // readDepth leaves the limit at 0 only for an empty queue
		return s.totals, err
	}
	if !s.resumeOpenRead() {
		if err := s.openReader(ctx); err != nil {
			return s.totals, err
		}
	}
	ctx = s.startAcks(ctx)
	defer s.cancel(nil)
	err := s.checkFirstMessage(ctx) // refuses a scan that a delivery limit makes unsafe
	if err == nil {
		err = s.scanAll(ctx)
	}
	if err == nil && s.leaveOpen() { // the command's next scan, or its end, gives the messages back
		return s.totals, nil
	}
	return s.finish(ctx, err)
}

func (s *scanRun) openReader(ctx context.Context) (err error) {
	if s.ch, err = openChannel(ctx, s.conn); err != nil {
		return err
	}
	s.closedError = closedErrorFunc(s.conn, s.ch, s.queue)
	s.began = time.Now()
	s.reader = &queueReader{
		conn: s.conn, ch: s.ch, queue: s.queue, queueType: s.queueType, useGet: s.useGet, singly: s.singly, window: s.window, remaining: s.limit,
		taken: takenMessages{cost: s.cost, toStored: s.toStored, rereadable: s.staysOpen}, ackDeferred: make(chan struct{}, 1),
	}
	return nil
}

func (s *scanRun) toStored(m *amqp.Delivery) *broker.Stored {
	return s.withFormats(storedFromDelivery(m, s.names, s.conn.server, s.queue))
}

func (s *scanRun) withFormats(m *broker.Stored) *broker.Stored {
	if s.broker == nil { // a consumer's scan or a repair, which moves messages as they are
		return m
	}
	return s.broker.formats.Attach(m)
}

// startAcks starts the writer of acknowledgements, and returns a context that ends when one fails.
func (s *scanRun) startAcks(ctx context.Context) context.Context {
	ctx, s.cancel = context.WithCancelCause(ctx)
	s.reader.acks = newAcker(s.ch, ackWriteTimeout(s.conn, ackTimeout), s.ackFailed)
	s.reader.acks.setPrefetch(s.window) // sizes its batches
	go s.reader.acks.run()
	return ctx
}

// closedErrorFunc returns a function that says why ch is closed. Call it only once it is.
func closedErrorFunc(c *conn, ch *amqp.Channel, queue string) func() error {
	closes := ch.NotifyClose(make(chan *amqp.Error, 1))
	return sync.OnceValue(func() error {
		amqpErr := <-closes
		if lost := c.lostErr(); lost != nil {
			return lost
		}
		if amqpErr != nil && !isChannelError(amqpErr.Code) {
			return lostError(c.endpoint, amqpErr) // the whole connection is lost, and conn.watch has not recorded that yet
		}
		return scanClosedError(queue, amqpErr)
	})
}

// scanClosedError is the error of a scan whose channel the broker has closed. After a consumer timeout the scan's
// totals may be wrong, because the broker may have ignored acknowledgements.
func scanClosedError(queue string, amqpErr *amqp.Error) error {
	caveat := ""
	if amqpErr != nil && consumerTimeoutPattern.MatchString(amqpErr.Reason) {
		caveat = "; RabbitMQ 4.3 may have kept all that was removed in the last minute, so that those messages are in both places: take fewer at a time"
	}
	return classified(broker.ErrDetached, "the broker closed the channel that had unacknowledged messages of queue %q: %v%s", queue, amqpErr, caveat)
}

// readDepth records the queue's depth. That is also the default limit, so that the scan leaves later arrivals alone. It
// includes the messages of an open read, which the broker does not count while they are unacknowledged.
func (s *scanRun) readDepth(ctx context.Context) error {
	q, err := inspectQueue(ctx, s.conn, s.queue)
	s.depth = q.Messages + s.readSession.Taken(openReadKey{s.broker, s.queue})
	if err == nil && s.limit == 0 {
		s.limit = s.depth
	}
	return err
}

// errStop ends a scan because pick asked for it.
var errStop = errors.New("rabbitmq: the scan was stopped")

// scanAll passes each message to pick. The parts of incomplete messages come last.
func (s *scanRun) scanAll(ctx context.Context) error {
	err := s.scanToLimit(ctx)
	if err == nil {
		err = s.collectRemainingParts(ctx)
	}
	for err == nil && len(s.parts.partial) > 0 {
		err = s.flushOldestPartial(ctx)
	}
	if errors.Is(err, errStop) {
		return nil
	}
	return err
}

// scanToLimit handles messages until the limit or the end of the queue. It stops with an error if the oldest
// unacknowledged message is older than maxUnackedTime, and so nears the broker's consumer timeout.
func (s *scanRun) scanToLimit(ctx context.Context) error {
	oldest := cmp.Or(s.began, time.Now())  // no unacknowledged message was delivered before this time
	askedAt := make([]time.Time, s.window) // a ring with the times of the last window of calls to next
	takenBefore := s.reader.received       // by an open read or checkFirstMessage, and so before any time in the ring
	for position := range s.limit {
		// Once a message stays unacknowledged, kept or as a waiting part, oldest stands still. Until then the oldest
		// unacknowledged message arrived after the call one window ago, since the reader is at most a window ahead.
		keepsNone := len(s.reader.keptRanges)+len(s.parts.partial) == 0
		if i := position % s.window; keepsNone && position >= takenBefore {
			oldest = cmp.Or(askedAt[i], oldest) // askedAt[i] is zero during the first window
			askedAt[i] = time.Now()
		}
		if s.maxUnackedTime > 0 && time.Since(oldest) > s.maxUnackedTime {
			return errNearConsumerTimeout
		}
		m, err := s.next(ctx)
		if err != nil || m == nil {
			return err
		}
		if err := s.handleDelivery(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

// collectRemainingParts reads beyond the limit, for the missing parts of messages that it has begun. It keeps the other
// messages that it meets, and gives up after a window of those.
func (s *scanRun) collectRemainingParts(ctx context.Context) error {
	for others := 0; len(s.parts.partial) > 0 && others < s.window; {
		if s.reader.remaining == 0 && len(s.reader.buffer) == 0 {
			// Let the reader take more. Each step is larger the more other messages have come in between.
			s.reader.remaining = max(s.parts.missing(), others)
		}
		m, err := s.next(ctx)
		if err != nil || m == nil {
			return err
		}
		if p, is := partOf(m.Headers); !is || s.parts.find(p.of) < 0 { // not a part of a message that was begun
			s.reader.keep(m)
			others++
		} else if err := s.handleDelivery(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

// handleDelivery passes m to pick. A part waits for the other parts of its message.
func (s *scanRun) handleDelivery(ctx context.Context, m *amqp.Delivery) error {
	p, is := partOf(m.Headers)
	if !is {
		return s.handleMessage(ctx, messageParts{m})
	}
	if all := s.parts.add(m, p); all != nil {
		return s.handleMessage(ctx, all)
	}
	s.reader.occupyWindow(m) // it stays unacknowledged, and so uses up a place in the prefetch
	for s.parts.full() {     // too many parts are waiting in memory
		if err := s.flushOldestPartial(ctx); err != nil {
			return err
		}
	}
	return nil
}

// flushOldestPartial calls pick for each part of the oldest unfinished message, so that an operator
// can see and remove them.
func (s *scanRun) flushOldestPartial(ctx context.Context) error {
	for _, m := range s.parts.remove(0) {
		s.keepFailed() // so that failedCopies does not fill up: this loop never calls next, which empties it
		if err := s.handleMessage(ctx, messageParts{m}); err != nil {
			return err
		}
	}
	return nil
}

// next returns the next message, or nil when there is none left.
func (s *scanRun) next(ctx context.Context) (*amqp.Delivery, error) {
	idle := time.NewTimer(scanIdlePoll)
	defer idle.Stop()
	stall := idleTimeout{since: time.Now()}
	for {
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		s.keepFailed()
		if err := s.reader.ensureConsumer(s.cleanupCtx); err != nil {
			return nil, err
		}
		if m := s.reader.next(); m != nil {
			return m, nil
		}
		if s.reader.consumerLost() {
			return nil, s.consumerLostError()
		}
		select {
		case m, ok := <-s.reader.deliveries:
			s.reader.onDelivery(m, ok)
		case parts := <-s.failedCopies:
			s.reader.keep(parts...)
		case <-idle.C:
			q, err := inspectQueue(ctx, s.conn, s.queue)
			if err != nil {
				return nil, err
			}
			idle.Reset(scanIdlePoll)
			if s.reader.poll() { // a message came before the answer, so the queue is not idle
				continue
			}
			if empty, err := stall.observe(q); empty || err != nil {
				return nil, err
			}
		case <-ctx.Done(): // the top of the loop returns the cause
		}
	}
}

// keepFailed records the messages whose copies have failed since the last call as kept.
func (s *scanRun) keepFailed() {
	for {
		select {
		case parts := <-s.failedCopies:
			s.reader.keep(parts...)
		default:
			return
		}
	}
}

// idleTimeout decides how long to wait for a queue that delivers nothing.
type idleTimeout struct {
	since      time.Time
	emptyPolls int
}

// observe takes a poll of the queue, and returns true if it was empty twice in a row: the first poll may overtake a
// delivery. It fails if messages are ready but none has come for scanStallTimeout.
func (p *idleTimeout) observe(q amqp.Queue) (bool, error) {
	if q.Messages == 0 {
		p.emptyPolls++
		return p.emptyPolls == 2, nil
	}
	p.emptyPolls = 0
	if time.Since(p.since) > scanStallTimeout {
		return false, classified(broker.ErrDetached,
			"%d messages wait in queue %q and the broker gives us none: another consumer may be the only active one", q.Messages, q.Name)
	}
	return false, nil
}

// allRemoved reports whether every message taken has been removed from the queue.
func (s *scanRun) allRemoved() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.removed == s.reader.received
}

// consumerLostError says why the flow of messages ended by itself.
func (s *scanRun) consumerLostError() error {
	if !s.ch.IsClosed() {
		return classified(broker.ErrDetached, "queue %q was deleted or moved while Holdfast was reading it", s.queue)
	}
	return s.closedError()
}

// ackFailed ends the scan after a failed acknowledgement. It prefers the channel's close reason, which
// err lacks.
func (s *scanRun) ackFailed(err error) {
	if s.ch.IsClosed() {
		err = s.closedError()
	}
	s.cancel(err)
}

// handleMessage calls pick for a message and carries out the action.
func (s *scanRun) handleMessage(ctx context.Context, m messageParts) error {
	raw := &rawMessage{}
	raw.read(m.message(), s.queue)
	raw.readCapture("") // accepts Holdfast's failure headers, whichever queue they name
	stored := s.withFormats(raw.toStored(s.names, s.conn.server, s.queue, m.position()))
	stored.MoreParts = len(m) - 1
	if s.native {
		raw.addNative(stored, s.names, s.queue)
	}
	action, err := s.pick(ctx, stored)
	s.updateTotals(func(n *broker.Sifted) { n.Seen++ }, silently)
	// After a stop, no more deliveries are wanted. So unlike keep, giveBackLater does not account for the prefetch.
	if err != nil || action.Verb == broker.VerbStop {
		s.reader.giveBackLater(m...)
		return cmp.Or(err, errStop)
	}
	s.changes = s.changes || action.Verb != broker.VerbKeep
	switch action.Verb {
	case broker.VerbKeep:
		s.reader.keep(m...)
		s.updateTotals(func(n *broker.Sifted) { n.Kept++ }, withProgress)
	case broker.VerbDrop:
		s.inflight.add()
		s.remove(m, func(n *broker.Sifted) { n.Dropped++ }, s.inflight.done)
	case broker.VerbCopy:
		err = s.copy(ctx, pendingCopy{raw, m, stored}, action, func(n *broker.Sifted) { n.Copied++ })
	case broker.VerbReply: // like a copy, but what is published is an answer to the sender
		err = s.copy(ctx, pendingCopy{raw, m, stored}, action, func(n *broker.Sifted) { n.Replied++ })
	default:
		err = classified(broker.ErrUnsupported, "no such verb: %d", action.Verb)
	}
	return err
}

// pendingCopy is a message whose copy is on its way.
type pendingCopy struct {
	*rawMessage
	parts  messageParts
	stored *broker.Stored
}

// copy publishes a copy, and removes the original once that is confirmed. counted then updates the totals. It waits for
// a free slot, but not for the confirm.
func (s *scanRun) copy(ctx context.Context, c pendingCopy, a broker.Action, counted func(*broker.Sifted)) error {
	if err := s.acquireCopySlot(ctx); err != nil {
		return err
	}
	s.updateTotals(func(*broker.Sifted) { s.unresolved++ }, silently)
	err := s.publish(ctx, c.rawMessage, a, func(err error) {
		if err == nil {
			s.remove(c.parts, func(n *broker.Sifted) {
				s.unresolved--
				counted(n)
			}, s.releaseCopySlot)
			return
		}
		if err := s.fail(c, err); err != nil {
			s.cancel(err)
		}
		s.releaseCopySlot()
	})
	if err != nil { // nothing was published, so the callback above does not run
		err = s.fail(c, err)
		s.releaseCopySlot()
	}
	return err
}

// acquireCopySlot waits until one more message may be copied. The reader defers an acknowledgement that would trigger
// an unwanted delivery, and such a message keeps its slot. So meanwhile it calls ensureConsumer, which cancels the
// consumer and sends those acknowledgements.
func (s *scanRun) acquireCopySlot(ctx context.Context) error {
	for {
		select {
		case s.copySlots <- struct{}{}:
			s.inflight.add()
			return nil
		case <-s.reader.ackDeferred:
			if err := s.reader.ensureConsumer(s.cleanupCtx); err != nil {
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (s *scanRun) releaseCopySlot() {
	<-s.copySlots
	s.inflight.done()
}

// fail records that a message stays because its copy failed. If the copy's outcome is unknown, it remains unresolved.
// If fail returns an error, the scan ends.
func (s *scanRun) fail(c pendingCopy, err error) error {
	s.updateTotals(func(n *broker.Sifted) {
		if !errors.Is(err, broker.ErrUnknown) {
			s.unresolved--
		}
		err = s.onCopyFailed(n, c.stored, err)
	}, withProgress)
	if err == nil {
		s.failedCopies <- c.parts
	}
	return err
}

// remove acknowledges all parts of a message. If that works, counted updates the totals. finished is called in any
// case.
func (s *scanRun) remove(parts messageParts, counted func(*broker.Sifted), finished func()) {
	done := afterAll(len(parts), func(err error) {
		if err == nil {
			s.updateTotals(func(n *broker.Sifted) {
				s.removed += len(parts)
				counted(n)
			}, withProgress)
		}
		finished()
	})
	for _, m := range parts {
		s.reader.ack(pendingAck{tag: m.DeliveryTag, observer: noopObserver{}, done: done})
	}
}

// noopObserver fills the observer field of a [pendingAck], a hook that a scan does not need: it passes the outcome on.
type noopObserver struct{}

func (noopObserver) onSettled(err error, done func(error)) { done(err) }

// The values of report in [scanRun.updateTotals].
const (
	withProgress = true
	silently     = false
)

// updateTotals calls change under the lock. With report, it then passes the totals to onProgress.
func (s *scanRun) updateTotals(change func(*broker.Sifted), report bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.totals)
	if report && s.onProgress != nil {
		s.onProgress(s.totals)
	}
}

// finish ends the pass, whose error so far is err. It waits for the copies in flight, replaces messages that are near
// the delivery limit, requeues the others, and checks that those are back.
func (s *scanRun) finish(ctx context.Context, err error) (broker.Sifted, error) {
	defer s.reader.taken.close()
	// If the pass was cancelled, report why, instead of no error or a bare "context canceled".
	if cause := context.Cause(ctx); cause != nil && (err == nil || errors.Is(err, ctx.Err())) {
		err = cause
	}
	if stopped := s.stop(s.cleanupCtx); err == nil {
		err = stopped
	}
	err = errors.Join(err, s.awaitCopies(ctx))
	s.reader.keepBuffered() // what was read ahead, and pick has not seen
	err = errors.Join(err, s.replaceNearLimit(s.cleanupCtx))
	s.reader.failDeferredAcks() // any that are left, because the consumer could not be cancelled
	s.reader.acks.stop()
	if cause := context.Cause(ctx); cause != nil && !errors.Is(err, cause) {
		err = errors.Join(cause, err) // a copy failed while we waited
	}
	closedCleanly, failed := s.requeueAndClose(s.cleanupCtx)
	err = errors.Join(err, failed)
	s.readSession.SetWarning(s.queue, s.limitWarning())
	// After an error, count only if the requeue may have dropped messages at a delivery limit: such a loss must be
	// found.
	worthCounting := err == nil || s.checksShortfall()
	if closedCleanly && s.awaitRequeued && worthCounting {
		s.recount(s.cleanupCtx)
	}
	return s.result(err, closedCleanly)
}

// result adds possible duplicates to err. RabbitMQ answers no acknowledgement: only its answer to our
// close shows that it has read them all.
func (s *scanRun) result(err error, closedCleanly bool) (broker.Sifted, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unresolved > 0 {
		err = errors.Join(err, classified(broker.ErrUnknown, "%d copies were not confirmed, or their originals not removed, in time: they may be in both places", s.unresolved))
	}
	switch {
	case closedCleanly: // all removals have arrived
	case errors.Is(err, errBrokerInternal): // Sift tries to repair the queue, and to go on
	case s.totals.Copied+s.totals.Replied > 0:
		err = errors.Join(err, classified(broker.ErrUnknown, "the broker may not have removed the last originals that are counted as moved: those may be in both places"))
	case s.totals.Dropped > 0:
		err = errors.Join(err, classified(broker.ErrDetached, "the broker may not have heard the last removals: those messages may still be in queue %q", s.queue))
	}
	return s.totals, err
}

// awaitCopies waits for the copies in flight. The confirm timeout, which restarts with progress, ends a wait without
// any, unless the broker blocks publishers. If it blocks them when ctx ends, the scan gives up at once, and otherwise
// when cleanupCtx ends. Giving up is no error here, because result reports the unresolved copies.
func (s *scanRun) awaitCopies(ctx context.Context) error {
	done, ended := s.inflight.wait(), ctx.Done()
	for waiting := true; waiting; {
		select {
		case <-done:
			return nil
		case <-s.conn.dead:
			return s.conn.lostErr()
		case <-ended:
			ended = nil // a nil channel is never ready, so this case runs once
			waiting = !s.copies.isBlocked()
		case <-s.cleanupCtx.Done():
			waiting = false
		}
	}
	return nil
}

// stop cancels the consumer, so that nothing more arrives. It then sends the acknowledgements that were deferred
// because they would have triggered further deliveries.
func (s *scanRun) stop(ctx context.Context) error {
	if s.ch.IsClosed() {
		return nil
	}
	return s.reader.finishConsumer(ctx)
}
