package rabbitmq

import (
	"context"
	"slices"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
)

// Acknowledging many deliveries in one frame is much faster than one frame each. But AMQP's multiple flag covers every
// earlier delivery of the channel, and handlers finish in any order. A delivery is settled here once its owner has
// decided to acknowledge or requeue it, even if the broker does not know yet.
//
// A channel numbers its deliveries from 1, and that number is the tag. Say that 1, 2 and 4 are settled. One frame
// acknowledges 1 and 2. But 4 is "deferred": it waits a little for 3, and failing that gets a frame of its own.

const (
	// ackBatch is how many settled deliveries trigger an acknowledgement. ackBatchWait is how long the
	// first of them waits for more. Measured, this doubles the throughput at a prefetch of 100.
	ackBatch     = 32
	ackBatchWait = time.Millisecond

	// ackReorderWait is how long settled deliveries wait for an earlier open one, so that one
	// acknowledgement covers them all. Concurrent handlers seldom finish in order, but most come close.
	ackReorderWait = 5 * time.Millisecond

	// ackBurst is how many frames of acknowledgements a quorum queue is certain to accept at once. More are a "burst":
	// the broker may buffer them in its channel, and forgets them when the channel is closed. Those messages are then
	// delivered again. Measured on 3.10.8 and 4.3.6: of 40, 64 and 100 single ones with a close right behind them, all
	// after the 33rd came back; of 32 none. ackBurst is half of that. Classic queues forget none.
	//
	// ackBurstReset is the idle time after which that buffer is empty.
	ackBurst      = 16
	ackBurstReset = 2 * time.Second

	// ackLinger is how long a close waits after the last acknowledgement of a
	// burst. Measured on an idle machine, 20 ms is enough for 100 of them.
	ackLinger = 250 * time.Millisecond

	// ackTimeout bounds the writing of one batch. A shutdown does not cut that short: any copies of these messages are
	// stored by then, so an original that stayed would be a duplicate.
	ackTimeout = 5 * time.Second
)

// ackChannel is the part of a channel that settles deliveries.
type ackChannel interface {
	Ack(tag uint64, multiple bool) error
	Nack(tag uint64, multiple, requeue bool) error
	IsClosed() bool
}

// acker tells the broker which deliveries of one channel are settled, many at once where nothing unsettled lies
// between.
//
// It tracks only the unsettled tags below the highest settled one. There are never more of them than the prefetch,
// however long one slow delivery runs.
type acker struct {
	ch           ackChannel
	startTimeout func() (stop func() bool) // starts a timer that drops the connection if a write takes too long
	fail         func(error)               // called once, when an acknowledgement could not be written

	writeLock semaphore     // holding it delays acknowledgements
	wake      chan struct{} // has a token when a batch has begun, or is full
	urgent    chan struct{} // has a token if nothing should wait for a batch
	quit      chan struct{} // closed by stop
	stopped   chan struct{} // closed when run has returned

	// Owned by the run goroutine.
	writeErr    error        // nothing can be written any more
	deferred    []pendingAck // settled beyond an unsettled delivery, and not written yet
	due         []pendingAck // what the current flush writes
	deferredBuf []pendingAck // spare storage for deferred
	burstFrames int          // frames written since the last pause of ackBurstReset
	lastWrite   time.Time    // when the last frame was written

	mu             sync.Mutex
	batchSize      int          // how many are written together, where that is possible
	maxUnwritten   int          // how many may be settled and not written
	flushThreshold int          // how many pending acknowledgements trigger a flush
	highestSettled uint64       // the highest tag settled so far
	unsettledTags  []uint64     // tags below highestSettled that are not settled, ascending
	pending        []pendingAck // settled since the last flush
	pendingBuf     []pendingAck // spare storage for pending
	closeErr       error        // once set, settle fails with it
}

// pendingAck is a settled delivery that the broker does not know about yet.
type pendingAck struct {
	tag       uint64
	settledAt time.Time
	requeue   bool
	sent      bool // its frame was written
	observer  settleObserver
	done      func(error)
}

// settleObserver receives the outcome of a pendingAck, and must pass it on to done. It may change the error.
type settleObserver interface {
	onSettled(err error, done func(error))
}

func newAcker(ch ackChannel, startTimeout func() func() bool, fail func(error)) *acker {
	return &acker{
		ch: ch, startTimeout: startTimeout, fail: fail, batchSize: 1, maxUnwritten: 1, flushThreshold: 1,
		writeLock: make(semaphore, 1), wake: make(chan struct{}, 1), quit: make(chan struct{}), stopped: make(chan struct{}),
		urgent: make(chan struct{}, 1),
	}
}

// setPrefetch sizes the batches for a prefetch of n. An unwritten acknowledgement still occupies the prefetch, so only
// a third of it may wait. The rest stays available for deliveries, and batching cannot starve the consumer.
func (a *acker) setPrefetch(n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.maxUnwritten = max(1, n/3)
	a.batchSize = min(ackBatch, a.maxUnwritten)
	a.flushThreshold = a.batchSize
}

// settle takes over a delivery that is settled. With requeue it goes back to
// the broker, otherwise it is acknowledged.
func (a *acker) settle(m pendingAck) {
	m.settledAt = time.Now()
	a.mu.Lock()
	if closed := a.closeErr; closed != nil {
		a.mu.Unlock()
		m.observer.onSettled(closed, m.done)
		return
	}
	a.markSettled(m.tag)
	a.pending = append(a.pending, m)
	n := len(a.pending)
	signal := n == 1 || n == a.flushThreshold // a batch begins, or is full
	a.mu.Unlock()
	if signal {
		select {
		case a.wake <- struct{}{}:
		default:
		}
	}
}

// markSettled removes tag from the unsettled tags. Skipped tags become unsettled: the broker has
// delivered them, whether or not we have received them.
func (a *acker) markSettled(tag uint64) {
	if tag <= a.highestSettled {
		if i, found := slices.BinarySearch(a.unsettledTags, tag); found {
			a.unsettledTags = slices.Delete(a.unsettledTags, i, i+1)
		}
		return
	}
	for t := a.highestSettled + 1; t < tag; t++ {
		a.unsettledTags = append(a.unsettledTags, t)
	}
	a.highestSettled = tag
}

// unsettled counts the unsettled deliveries, given the latest delivery tag: the gaps below the highest settled tag, and
// all tags above it.
func (a *acker) unsettled(latest uint64) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.unsettledTags) + int(max(latest, a.highestSettled)-a.highestSettled)
}

// run writes acknowledgements until stop. It writes the pending ones before it returns.
func (a *acker) run() {
	defer close(a.stopped)
	const includeDeferred = true
	batchTimer, reorderTimer := time.NewTimer(ackBatchWait), time.NewTimer(ackReorderWait)
	batchTimer.Stop()
	reorderTimer.Stop()
	for {
		select {
		case <-a.wake:
			urgent := a.awaitBatch(batchTimer)
			a.flush(urgent) // only an urgent flush is forced to include the deferred ones
		case <-a.urgent:
			a.flush(includeDeferred)
		case <-reorderTimer.C:
			a.flush(includeDeferred)
		case <-a.quit:
			a.flush(includeDeferred)
			return
		}
		reorderTimer.Stop()
		if len(a.deferred) > 0 {
			reorderTimer.Reset(ackReorderWait - oldestAge(a.deferred))
		}
	}
}

// flushEarly makes run write all settled deliveries at once.
func (a *acker) flushEarly() {
	select {
	case a.urgent <- struct{}{}:
	default:
	}
}

// awaitBatch waits until a batch is full, or nothing more has come for a moment. It returns true if flushEarly has cut
// that short.
func (a *acker) awaitBatch(batchTimer *time.Timer) (urgent bool) {
	batchTimer.Reset(ackBatchWait)
	defer batchTimer.Stop()
	// pendingBefore is the count when the timer last fired. At first it is the one delivery that began the batch.
	for pendingBefore := 1; !a.batchFull(); {
		select {
		case <-a.wake: // the batch may be full now
		case <-a.urgent:
			return true
		case <-batchTimer.C:
			pending, mayWait := a.batchProgress()
			if pending <= pendingBefore || !mayWait {
				return false
			}
			pendingBefore = pending
			batchTimer.Reset(ackBatchWait)
		case <-a.quit:
			return false
		}
	}
	return false
}

// batchProgress counts the pending acknowledgements, and reports whether they may wait for more. Waiting pays, because
// each frame costs a quorum queue an entry in its log, however few deliveries it covers. But if the prefetch is too
// small for a full batch, the consumer needs its room back soon.
func (a *acker) batchProgress() (pending int, mayWait bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	prefetchFitsBatch := a.batchSize == ackBatch
	return len(a.pending), prefetchFitsBatch && max(oldestAge(a.pending), oldestAge(a.deferred)) < ackReorderWait
}

// oldestAge returns how long the first of acks has waited. The lists are in the order of settling.
func oldestAge(acks []pendingAck) time.Duration {
	if len(acks) == 0 {
		return 0
	}
	return time.Since(acks[0].settledAt)
}

func (a *acker) batchFull() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.pending) >= a.flushThreshold
}

// flush writes the pending acknowledgements. Everything below the lowest unsettled tag is settled, so one frame covers
// it. Those above that tag are deferred until it is settled too, unless all is set. Their wait and their number are
// limited, so that one slow delivery cannot stall the consumer.
func (a *acker) flush(all bool) {
	a.mu.Lock()
	acks, maxUnwritten := a.pending, a.maxUnwritten
	// Two slices take turns as pending, so that a flush need not allocate. acks becomes the spare one below.
	a.pending = a.pendingBuf[:0]
	a.pendingBuf = nil
	firstUnsettled := a.highestSettled + 1
	if len(a.unsettledTags) > 0 {
		firstUnsettled = a.unsettledTags[0]
	}
	a.mu.Unlock()
	a.partition(acks, firstUnsettled)
	clear(acks) // the spare slices must not keep the callbacks alive
	// After a write error there is nothing to wait for: the deferred ones go along, to be reported as failed.
	if all || a.writeErr != nil || a.deferredAreDue(maxUnwritten) {
		a.due = append(a.due, a.deferred...)
		clear(a.deferred)
		a.deferred = a.deferred[:0]
	}
	a.mu.Lock()
	a.pendingBuf = acks
	// The deferred ones use up part of maxUnwritten, so the next batch may have to be smaller.
	a.flushThreshold = max(1, min(a.batchSize, a.maxUnwritten-len(a.deferred)))
	a.mu.Unlock()
	a.writeAndReport(a.due, firstUnsettled)
	clear(a.due)
	a.due = a.due[:0]
}

// deferredAreDue reports whether the deferred acknowledgements have become too many, or too old.
func (a *acker) deferredAreDue(maxUnwritten int) bool {
	return len(a.deferred) >= maxUnwritten || oldestAge(a.deferred) >= ackReorderWait
}

// partition sorts acks and the earlier deferred ones into a.due and a.deferred.
func (a *acker) partition(acks []pendingAck, firstUnsettled uint64) {
	before := a.deferred
	a.deferred = a.deferredBuf[:0]
	a.appendDueOrDeferred(before, firstUnsettled)
	a.appendDueOrDeferred(acks, firstUnsettled)
	clear(before)
	a.deferredBuf = before
}

func (a *acker) appendDueOrDeferred(acks []pendingAck, firstUnsettled uint64) {
	for _, m := range acks {
		if m.requeue || m.tag < firstUnsettled { // a requeue needs its own frame anyway, so waiting gains nothing
			a.due = append(a.due, m)
		} else {
			a.deferred = append(a.deferred, m)
		}
	}
}

// writeAndReport writes acknowledgements and reports the outcome to their callers. Those that were
// written before an error count as sent: the broker may have them, and then their messages never come
// again.
func (a *acker) writeAndReport(acks []pendingAck, firstUnsettled uint64) {
	if len(acks) == 0 {
		return
	}
	err := a.writeErr
	if err == nil {
		err = a.write(acks, firstUnsettled)
	}
	if err != nil && a.writeErr == nil { // the first failure
		a.writeErr = classified(broker.ErrClosed, "an acknowledgement could not be sent: %s", clientErrorText(err))
		err = a.writeErr
		a.rejectNew(err)
		a.fail(err)
	}
	for _, m := range acks {
		if m.sent {
			m.observer.onSettled(nil, m.done)
		} else {
			m.observer.onSettled(err, m.done)
		}
	}
}

// write sends acks in three steps: the requeues, one acknowledgement for all tags below firstUnsettled, and one for
// each later tag. The requeues go first, because the multiple acknowledgement would cover them too. It sets sent on
// each that is written.
func (a *acker) write(acks []pendingAck, firstUnsettled uint64) error {
	a.writeLock <- struct{}{}
	defer func() { <-a.writeLock }()
	stop := a.startTimeout()
	defer stop()
	if time.Since(a.lastWrite) > ackBurstReset {
		a.burstFrames = 0
	}
	defer func() { a.lastWrite = time.Now() }()
	var last uint64 // the highest tag below firstUnsettled that is to be acknowledged
	covered := 0    // how many such tags there are; more than one need the multiple flag
	for i, m := range acks {
		if m.requeue {
			a.burstFrames++
			if err := a.ch.Nack(m.tag, onlyThis, withRequeue); err != nil {
				return err
			}
			acks[i].sent = true
		} else if m.tag < firstUnsettled {
			covered++
			last = max(last, m.tag)
		}
	}
	if covered > 0 {
		a.burstFrames++
		if err := a.ch.Ack(last, covered > 1); err != nil {
			return err
		}
	}
	for i, m := range acks { // record what the first two steps have sent
		acks[i].sent = m.requeue || m.tag < firstUnsettled
	}
	for i, m := range acks {
		if !m.requeue && m.tag > firstUnsettled { // firstUnsettled itself cannot be among acks
			a.burstFrames++
			if err := a.ch.Ack(m.tag, onlyThis); err != nil {
				return err
			}
			acks[i].sent = true
		}
	}
	return nil
}

// rejectNew makes every further settle fail.
func (a *acker) rejectNew(why error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closeErr == nil {
		a.closeErr = why
	}
}

// stop refuses new acknowledgements. It returns when the earlier ones are written or have failed, and the channel is
// safe to close: after a burst on an open channel, it waits for ackLinger. Call it just before closing the channel.
func (a *acker) stop() {
	a.rejectNew(broker.ErrClosed)
	close(a.quit)
	<-a.stopped
	if rest := ackLinger - time.Since(a.lastWrite); a.inBurst() && !a.ch.IsClosed() && rest > 0 {
		time.Sleep(rest) // the broker does not signal that it has processed them
	}
}

// inBurst reports whether the broker may still buffer acknowledgements that it would forget at a close; see ackBurst.
// Call it only while nothing is being written.
func (a *acker) inBurst() bool {
	return a.burstFrames > ackBurst && time.Since(a.lastWrite) < ackBurstReset && !a.ch.IsClosed()
}

// syncAcks makes a quorum queue process the acknowledgements that the broker still buffers. It starts a consumer and
// cancels it. The queue answers requests in order, so the first waits for the acknowledgements in transit, and the
// second for the rest. Any message that the consumer gets goes back when the channel closes. Measured on 3.10.8 and
// 4.3.6: without it 43 of 48 channels forgot some of 100 acknowledgements, with it none. It avoids basic.get, which a
// queue with a single active consumer answers by closing the channel.
func syncAcks(ctx context.Context, c *conn, ch *amqp.Channel, queue string) error {
	// Before RabbitMQ 4, a consumer can ask to be sent nothing. That is better, because a message that it took would
	// count as delivered.
	if c.server.supportsZeroCredit() {
		return consumeAndCancel(ctx, c, ch, queue, noCreditArgs())
	}
	return consumeAndCancel(ctx, c, ch, queue, nil)
}

// consumeAndCancel starts a consumer with a prefetch of 1, and cancels it.
func consumeAndCancel(ctx context.Context, c *conn, ch *amqp.Channel, queue string, args amqp.Table) error {
	const tag = "holdfast looks" // the consumer's name, as operators see it
	return callEach(ctx, c,
		func() error { return ch.Qos(1, noByteLimit, perConsumer) },
		func() error {
			_, err := ch.Consume(queue, tag, manualAck, notExclusive, allowLocal, awaitReply, args)
			return err
		},
		func() error { return ch.Cancel(tag, awaitReply) })
}
