package holdfast

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// dispatcher lets the messages of a session in. Only its own goroutine uses it.
type dispatcher struct {
	consumer     *Consumer
	session      *consumerSession
	mode         flowMode
	pending      pendingJobs
	crashes      crashTracker
	slotRequests int             // how many messages have asked for a slot, up to Concurrency
	slotWait     time.Duration   // how long those have waited together
	receiveCtx   context.Context // of the wait for a delivery: see listen
}

func newDispatcher(s *consumerSession) *dispatcher {
	return &dispatcher{consumer: s.consumer, session: s, crashes: crashTracker{policy: s.policy, nativeLimit: s.caps.NativeLimit, batchLimit: 1}}
}

// run receives deliveries and starts their handlers, until ctx or the session
// ends.
func (d *dispatcher) run(ctx context.Context) {
	defer d.abandonPending() // deferred, since a handler may end this goroutine
	d.resetReceiveCtx(ctx)
	err := d.startConsuming(ctx)
	if err == nil {
		d.consumer.status.set(StateAttached, nil)
		d.consumer.status.update(func(h *Health) { h.Broker = d.session.caps.Broker })
		d.consumer.emit(Event{Kind: EventAttached, Text: d.session.caps.Broker})
		d.consumer.warnUnsupported(d.session.caps)
	}
	for err == nil && ctx.Err() == nil {
		switch d.mode {
		case flowNoPrefetch, flowPrefetch:
			err = d.receiveNext(ctx)
		case flowIsolated:
			err = d.runIsolated(ctx)
		case flowPaused:
			err = d.runPaused(ctx)
		}
	}
	if ctx.Err() == nil {
		d.session.fail(err)
		return
	}
	d.requeueOnStop()
}

// startConsuming lets the first messages of a session come. A queue that expires must be consumed by somebody now and then.
func (d *dispatcher) startConsuming(ctx context.Context) error {
	if d.session.caps.Expires > 0 && d.consumer.halted() {
		d.setMode(flowPaused)
		return d.keepQueueAlive(ctx)
	}
	return d.startFlow(ctx, flowNoPrefetch)
}

// receiveNext lets one message in, or finds out why none may come.
func (d *dispatcher) receiveNext(ctx context.Context) error {
	switch {
	case d.consumer.halted():
		d.setMode(flowPaused)
		return nil
	case len(d.pending) > 0:
		return d.dispatch(ctx, d.pending.pop())
	case d.consumer.copies.crowdPrefetch() && d.session.singleActive.mayPauseNow():
		return d.renewPrefetch(ctx)
	}
	got, err := d.session.driver.Receive(d.receiveCtx)
	switch {
	case err == nil:
		return d.dispatch(ctx, d.session.newJob(got))
	case d.receiveCtx.Err() != nil && ctx.Err() == nil:
		d.resetReceiveCtx(ctx) // somebody nudged: look again
		return nil
	case errors.Is(err, broker.ErrPaused) && ctx.Err() == nil:
		return d.startFlow(ctx, d.mode) // the last handler handed over, but the halt has since ended
	default:
		return err
	}
}

// dispatch lets a message in at the pace that it calls for.
func (d *dispatcher) dispatch(ctx context.Context, j *job) error {
	next := d.modeFor(j)
	if next == d.mode {
		return d.admitAndRun(ctx, j)
	}
	d.pending.pushFront(j)
	if next == flowIsolated {
		d.setMode(next)
		return nil
	}
	return d.switchMode(ctx, next)
}

// admitAndRun runs the handler on a message once a slot is free, or settles it without running it. The slot, and not the
// session, bounds the handlers. When ctx or the session ends first, or the consumer halts, the message stays in hand.
func (d *dispatcher) admitAndRun(ctx context.Context, j *job) error {
	if j.decision = admit(d.session.policy, j.input); !j.decision.run {
		j.settleWithoutHandler()
		return nil
	}
	var place *handlerSlot
	err := d.awaitRequeues(ctx)
	if err == nil {
		place, err = d.acquireSlotFor(ctx, j)
	}
	if err != nil {
		d.pending.pushFront(j)
		return err
	}
	if !d.session.singleActive.keepsOrder() && d.mode != flowPaused && d.consumer.halted() { // the halt began while it waited
		d.consumer.slots.free <- place
		d.pending.pushFront(j)
		return nil
	}
	if j.delivery.Lapsed() {
		d.consumer.slots.free <- place
		d.session.abandon(1)
		return nil
	}
	if cap(d.consumer.slots.free) == 1 {
		d.runAndWait(j, place)
		return nil
	}
	d.consumer.wg.Go(func() { j.run(place) })
	return nil
}

// acquireSlotFor is place, and records how long j has waited for the handlers of an earlier session. That only happens to the
// first messages of a session. They arrive together, so each has also waited as long as those before it.
func (d *dispatcher) acquireSlotFor(ctx context.Context, j *job) (*handlerSlot, error) {
	if d.slotRequests == d.consumer.cfg.Concurrency {
		return d.acquireSlot(ctx)
	}
	asked := time.Now()
	free, err := d.acquireSlot(ctx)
	d.slotRequests++
	d.slotWait += time.Since(asked)
	j.slotWait = d.slotWait
	return free, err
}

// acquireSlot waits for a free slot.
func (d *dispatcher) acquireSlot(ctx context.Context) (*handlerSlot, error) {
	if ctx.Err() != nil && !d.session.singleActive.keepsOrder() { // see [dispatcher.runLastDelivery]
		return nil, ctx.Err()
	}
	select {
	case free := <-d.consumer.slots.free:
		return free, nil
	default:
	}
	select {
	case free := <-d.consumer.slots.free:
		return free, nil
	case <-d.session.driver.Done():
		return nil, d.session.driver.Err()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// runAndWait runs the only handler. That is fastest on the dispatcher's goroutine, but a handler that keeps the goroutine
// ends the session. This must not happen twice: while the broker takes no copies, the same message would end every session.
// Nor must it happen with messages in hand: nobody else could write them off, and they would be in flight for ever.
func (d *dispatcher) runAndWait(j *job, place *handlerSlot) {
	if len(d.pending) == 0 && !d.consumer.dispatcherLost.Load() {
		j.run(place)
		return
	}
	over := make(chan struct{})
	j.wake = sync.OnceFunc(func() { close(over) })
	d.consumer.wg.Go(func() {
		defer j.wake()
		j.run(place)
	})
	<-over
}

// resetReceiveCtx lets [Consumer.nudge] end the next wait for a delivery.
func (d *dispatcher) resetReceiveCtx(ctx context.Context) {
	waiting, call := context.WithCancel(ctx)
	d.receiveCtx = waiting
	if before := d.consumer.cancelReceive.Swap(&call); before != nil {
		(*before)()
	}
}

// wakeDispatcher wakes the dispatcher, so that it checks its state again.
func (c *Consumer) wakeDispatcher() {
	if call := c.cancelReceive.Load(); call != nil {
		(*call)()
	}
}

// flowMode is how a consumer takes messages. The dispatcher alone changes it.
//
//	             the last hundred were never charged
//	flowNoPrefetch ─────────────────────────────────────► flowPrefetch
//	   ▲  ▲ │   ◄─────────────────────────────────────    │
//	   │  │ │    a charged message comes                  │ the brake trips, or an outage begins
//	   │  │ └─► flowIsolated: a suspect comes                │
//	   │  └──── it has a fate                             │
//	   └─────── flowPaused ◄────────────────────────────┘
//
// A message that kills the process takes its neighbours with it: the broker charges everything that was prefetched. So
// charged messages are not prefetched again, or the next crash would charge them once more. The consumer takes only as
// many as it can run at once, until it is past the dead process's messages. One charge means little, since a lost
// connection charges a hundred innocent messages. A message with more than one is a suspect, and runs alone.
type flowMode uint8

const (
	flowNoPrefetch flowMode = iota // Concurrency handlers, and nothing prefetched
	flowPrefetch                   // Concurrency handlers, and the whole prefetch
	flowIsolated                   // the suspect at the head of the hand runs next, and nothing beside it
	flowPaused                     // nothing runs but a probe of the brake, and in an outage nothing at all
)

// modeFor counts a message, and chooses the pace at which it comes in.
func (d *dispatcher) modeFor(j *job) flowMode {
	charged, enough := d.crashes.observe(j, d.consumer.cfg.Prefetch)
	switch {
	case d.session.singleActive.pauseHandsOver():
		// A change of pace would hand the queue to the next consumer while handlers still run here. So stay careful.
	case d.session.caps.Attempts && charged && !d.crashes.survivesRequeue(j):
		// It cannot come back with its neighbours. And a pause would spend the last delivery of those behind it in its group.
	case d.mode == flowPrefetch && charged:
		return flowNoPrefetch
	case j.driverFacts.Unstamped && d.session.caps.Stamp:
		// It goes back with its count, and does not run.
	case d.crashes.isSuspect(j):
		return flowIsolated
	case d.mode == flowNoPrefetch && enough && d.consumer.cfg.Prefetch > d.consumer.cfg.Concurrency:
		if d.crashes.cleanStreak = 0; d.consumer.prefetchFitsTimeout() {
			return flowPrefetch
		}
	}
	return d.mode
}

// switchMode goes on at the pace that the message at the head of the hand calls for. If that pace is careful, the other
// charged messages go back, so that another crash does not charge them again.
func (d *dispatcher) switchMode(ctx context.Context, p flowMode) error {
	if err := d.pauseAndBuffer(ctx); err != nil {
		return err
	}
	switch {
	case p != flowNoPrefetch:
	case d.session.caps.Attempts:
		// Going back costs as much as a crash, but they come again at once, and the head only after its lease. The head
		// runs before the flow starts, or it would have them beside it again.
		d.pending.requeueMatching(1, d.crashes.survivesRequeue)
		if err := d.runPendingDownTo(ctx, len(d.pending)-1); err != nil {
			return err
		}
	case !d.session.requeueNeedsCopy():
		d.pending.requeueMatching(1, d.crashes.hasCrashed)
	case d.session.canRequeue():
		d.crashes.requeueCrashed(&d.pending)
	}
	return d.startFlow(ctx, p)
}

// setMode is the only way from one pace to another.
func (d *dispatcher) setMode(p flowMode) {
	d.mode = p
	d.consumer.status.update(func(h *Health) { h.OneAtATime = p == flowIsolated })
}

// startFlow lets messages come at a pace, unless there is a reason to take none.
func (d *dispatcher) startFlow(ctx context.Context, p flowMode) error {
	if d.consumer.halted() {
		d.setMode(flowPaused)
		return nil
	}
	d.setMode(p)
	places := d.consumer.cfg.Prefetch
	if p == flowNoPrefetch {
		places = d.consumer.cfg.Concurrency
	}
	d.consumer.copies.startPrefetch(places)
	return d.consume(ctx, places)
}

func (d *dispatcher) consume(ctx context.Context, prefetch int) error {
	return d.controlFlow(ctx, func(ctx context.Context) error { return d.session.driver.Consume(ctx, prefetch) })
}

// pauseAndBuffer stops the flow and receives all that was on its way.
func (d *dispatcher) pauseAndBuffer(ctx context.Context) error {
	if err := d.controlFlow(ctx, d.session.driver.Pause); err != nil {
		return err
	}
	for {
		got, err := d.session.driver.Receive(ctx)
		if errors.Is(err, broker.ErrPaused) {
			return nil
		}
		if err != nil {
			return err
		}
		d.pending = append(d.pending, d.session.newJob(got))
	}
}

// controlFlow starts or stops the flow. If the consumer is stopped meanwhile, the broker still gets time to answer. A driver
// may end the session when such a request is cut off, and the running handlers would lose their grace period.
func (d *dispatcher) controlFlow(ctx context.Context, request func(context.Context) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	asking, cancel := context.WithCancel(d.consumer.shutdownCtx)
	defer cancel()
	defer context.AfterFunc(d.session.stopCtx, func() {
		sleep(asking, requestTimeout)
		cancel()
	})()
	if err := request(asking); err != nil {
		return err
	}
	return ctx.Err()
}

// renewPrefetch starts a new prefetch that does not count the messages whose copies are stuck.
func (d *dispatcher) renewPrefetch(ctx context.Context) error {
	if d.session.singleActive.pauseHandsOver() {
		if j := d.receiveInTransit(ctx); j != nil {
			return d.dispatch(ctx, j) // or it would run beside the next consumer, which takes over at the pause
		}
	}
	if err := d.pauseAndBuffer(ctx); err != nil {
		return err
	}
	return d.startFlow(ctx, d.mode)
}

// pendingJobs holds the messages that were received and not let in yet, oldest first.
type pendingJobs []*job

func (h *pendingJobs) pop() *job {
	j := (*h)[0]
	(*h)[0] = nil
	*h = (*h)[1:]
	return j
}

func (h *pendingJobs) pushFront(j *job) { *h = slices.Insert(*h, 0, j) }

// requeueMatching gives back the matching messages, starting at index i.
func (h *pendingJobs) requeueMatching(i int, match func(*job) bool) {
	rest := (*h)[i:]
	*h = slices.Clone((*h)[:i])
	for _, j := range rest {
		if match(j) {
			j.requeue()
		} else {
			*h = append(*h, j)
		}
	}
}

func (d *dispatcher) abandonPending() {
	d.session.abandon(len(d.pending))
	d.pending = nil
}
