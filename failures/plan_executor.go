package failures

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

const (
	// Two batches are in flight at once, so that the broker works while the database does. If a server is killed,
	// nobody knows whether their messages were sent.
	maxBatchesInFlight = 2

	// pollInterval is how often a server checks for plans that were started, paused or cancelled.
	pollInterval = 200 * time.Millisecond

	// shutdownGrace is how long work that is stopped may take to record what it has done.
	shutdownGrace = 3 * time.Second

	// brokerRetryDelay is how long a plan waits after a broker has failed.
	brokerRetryDelay = time.Second

	// maxUnconfirmedLeases is how many leases in a row may leave messages in doubt before the plan stops. It bounds the
	// duplicates of a message whose confirm never comes, or is never recorded.
	maxUnconfirmedLeases = 10
)

var errTakenOver = errors.New("another server has taken the plan over")

// planExecutor carries out a plan under one lease. It alternates between a transaction, [planExecutor.step], and
// waiting for its publisher's goroutine to finish a batch. After a failed send, it settles the batches in flight, and
// ends. The next lease goes on from the plan's Cursor, the message number up to which all is settled. See
// [planRecord.reserve] and [planRecord.settleBatch].
type planExecutor struct {
	db        database
	id, token int64 // the plan's id, and this lease's fencing token
	lease     time.Duration
	publisher *batchPublisher

	uncheckedTargets []Target // the queues to check before the first send; nil if that is done

	// cancelPublishing closes the connections for publishing after shutdownGrace. A connection that the broker has
	// blocked would otherwise deliver its copies long after the plan was paused or cancelled.
	cancelPublishing func()

	inFlight []*reservedBatch // reserved and not settled, oldest first
	held     *heldBacklog     // what is left to send from a hold queue; nil until the stored messages are sent
	stopErr  error            // why it reserves no more; errUnsent for an orderly stop
	finished bool             // it has released the lease

	limiter wait.Limiter // for the plan's rate

	// connected is true once the first batch is complete. The rate counts from then, because the first batch also waits
	// for the connection, and the next copies would otherwise leave in a burst.
	connected bool
}

func (e *planExecutor) run(ctx context.Context) error {
	err := e.carryOut(ctx)
	return errors.Join(err, e.publisher.sender.finish(ctx, e.publisher))
}

func (e *planExecutor) carryOut(ctx context.Context) error {
	if err := e.checkTargets(ctx); err != nil && ctx.Err() == nil { // at a shutdown, go on to release the lease
		return err
	}
	// After a stop, the copies in flight get some time for their confirms, and the database more time to record those.
	publishCtx, cancelPublishing := context.WithCancel(ctx)
	defer cancelPublishing()
	e.cancelPublishing = cancelPublishing
	confirmCtx, stopConfirming := wait.GracePeriod(publishCtx, shutdownGrace)
	defer stopConfirming()
	recordCtx, stopRecording := wait.GracePeriod(ctx, 2*shutdownGrace)
	defer stopRecording()
	stopPublisher := e.publisher.start(confirmCtx)
	defer stopPublisher()
	var completed *reservedBatch
	for {
		if ctx.Err() != nil {
			e.stopErr = cmp.Or(e.stopErr, errUnsent)
		}
		var next *reservedBatch
		var pause time.Duration
		err := e.db.write(recordCtx, "carrying out a plan", func(t *tx) (err error) {
			next, pause, err = e.step(t, completed)
			return err
		})
		if err != nil || e.finished {
			return err
		}
		e.publisher.halted.Store(e.stopErr != nil)
		if next != nil {
			e.publisher.batches <- next
		}
		completed = e.awaitOldestBatch(pause)
	}
}

// awaitOldestBatch returns the oldest batch in flight once all its outcomes are known, or nil after the timeout.
func (e *planExecutor) awaitOldestBatch(timeout time.Duration) (completed *reservedBatch) {
	var oldestDone <-chan struct{}
	if len(e.inFlight) > 0 {
		oldestDone = e.inFlight[0].done
	}
	select {
	case <-oldestDone:
		completed = e.inFlight[0]
		e.inFlight = e.inFlight[1:]
		if !e.connected {
			e.connected = true
			e.limiter.Restart()
		}
	case <-time.After(timeout):
	}
	return completed
}

// step is one transaction. It renews the lease, settles the completed batch if there is one, and advances the plan's
// stage. It returns the next batch to send, if any, and the longest time to wait before the next step.
func (e *planExecutor) step(t *tx, completed *reservedBatch) (next *reservedBatch, pause time.Duration, err error) {
	p, err := findPlan(t, e.id)
	if err != nil || p.Token != e.token {
		return nil, 0, cmp.Or(err, errTakenOver)
	}
	defer p.save(t)
	if !p.leased(t) { // the lease has run out: this server was frozen, or had no database
		p.Trial.resetSilence() // the trial must not count that time as time without failures
	}
	p.renewLease(t, e.lease)
	if completed != nil {
		e.settle(t, p, completed)
	}
	p.advanceStage(t)
	if !p.Stage.Active() {
		e.cancelPublishing()
		e.stopErr = cmp.Or(e.stopErr, errUnsent)
	}
	if e.stopErr != nil {
		e.finished = len(e.inFlight) == 0
		if e.finished {
			e.releaseLease(t, p)
		}
		return nil, pollInterval, nil
	}
	if p.reachedAllStored() && p.Held.ToGo > 0 { // held messages come after the stored ones
		next, pause = e.nextHeldBatch(t, p)
		return next, pause, nil
	}
	n, pause := e.nextBatchSize(p)
	if n == 0 {
		return nil, pause, nil
	}
	next = p.reserve(t, e.publisher.sender.fittingInMemory(p.itemsAfter(t, p.Reserved, n)))
	e.advanceRateLimit(p, next)
	if p.Kind == Discard && e.publisher.sender.fromStore() { // nothing is published, so this transaction can settle it
		return nil, time.Millisecond, p.settleBatch(t, next)
	}
	t.RequireDurable() // if a crash lost the reservation, the copies would be sent again, and not marked as repeats
	e.inFlight = append(e.inFlight, next)
	_, pause = e.nextBatchSize(p)
	return next, pause, nil
}

func (e *planExecutor) settle(t *tx, p *planRecord, completed *reservedBatch) {
	var retryErr error
	if completed.held != nil {
		retryErr = p.held().settle(t, completed.held)
	} else {
		retryErr = p.settleBatch(t, completed)
	}
	e.stopErr = cmp.Or(e.stopErr, retryErr)
	if e.stopErr == nil && p.Stage.Active() {
		p.Note = ""
	}
}

// nextBatchSize returns how many messages may be reserved now, or how long to wait.
func (e *planExecutor) nextBatchSize(p *planRecord) (n int, pause time.Duration) {
	return e.publisher.sender.batchSize(e, p)
}

// advanceRateLimit counts a batch against the plan's rate. Later batches may catch up on a small delay, but not on a
// long one.
func (e *planExecutor) advanceRateLimit(p *planRecord, next *reservedBatch) {
	e.limiter.Take(len(next.items), p.Rate, pollInterval)
}

// releaseLease ends the lease once nothing is in flight. Depending on stopErr, it stops the plan, or leaves it for
// another try.
func (e *planExecutor) releaseLease(t *tx, p *planRecord) {
	p.held().logSent(t)
	p.Reserved = p.Cursor
	p.Server = ""
	p.Until = time.Time{} // the end of the lease
	inDoubt := errors.Is(e.stopErr, broker.ErrUnknown)
	if inDoubt {
		p.Doubts++ // one more lease in a row that ends with messages in doubt
	}
	if !p.Stage.Active() || errors.Is(e.stopErr, errUnsent) {
		return
	}
	needsPerson := broker.Permanent(e.stopErr) && !inDoubt
	// The plan of a [Mirror] scans a queue on the broker for each try, which may count as a delivery. So a person must
	// ask for the next try.
	scansBroker := !e.publisher.sender.fromStore()
	switch {
	case inDoubt && p.Doubts >= maxUnconfirmedLeases:
		p.enterStage(t, Stopped, systemActf("copies got no confirm %d times in a row, and each time may have left duplicates: %v", p.Doubts, e.stopErr), "stopped")
	case needsPerson, scansBroker:
		p.enterStage(t, Stopped, systemActf("%v", e.stopErr), "stopped")
	default:
		p.Note = sanitize("needs the broker: "+e.stopErr.Error(), maxNote)
		p.Until = t.Now.Add(brokerRetryDelay) // no server claims the plan before then
	}
}
