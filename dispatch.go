package holdfast

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// pace is how a consumer takes messages. The dispatcher alone changes it.
//
//	             the last hundred were never charged
//	paceCareful ─────────────────────────────────────► paceFull
//	   ▲  ▲ │   ◄─────────────────────────────────────    │
//	   │  │ │    a charged message comes                  │ the brake trips, or an outage begins
//	   │  │ └─► paceAlone: a suspect comes                │
//	   │  └──── it has a fate                             │
//	   └─────── paceStanding ◄────────────────────────────┘
//
// A message that kills the process takes its neighbours with it: the broker charges everything that was prefetched. So
// charged messages are not prefetched again, or the next crash would charge them once more. The consumer takes only as
// many as it can run at once, until it is past the dead process's messages. One charge means little, since a lost
// connection charges a hundred innocent messages. A message with more than one is a suspect, and runs alone.
type pace uint8

const (
	paceCareful  pace = iota // Concurrency handlers, and nothing prefetched
	paceFull                 // Concurrency handlers, and the whole prefetch
	paceAlone                // the suspect at the head of the hand runs next, and nothing beside it
	paceStanding             // nothing runs but a probe of the brake, and in an outage nothing at all
)

// aloneFor bounds each half of an isolation: the wait for those that run before a
// suspect, and its own run.
const aloneFor = 5 * time.Second

// slowAfter is the running time from which isolations no longer wait for a handler. Otherwise one slow message would
// make each of them take this long.
const slowAfter = 2 * aloneFor

// dispatcher lets the messages of a session in. Only its own goroutine uses it.
type dispatcher struct {
	consumer  *Consumer
	stint     *stint
	pace      pace
	hand      hand
	suspicion suspicion
	begun     int             // how many messages have asked for a slot, up to Concurrency
	behind    time.Duration   // how long those have waited together
	waiting   context.Context // of the wait for a delivery: see listen
}

func newDispatcher(s *stint) *dispatcher {
	return &dispatcher{consumer: s.consumer, stint: s, suspicion: suspicion{policy: s.policy, limit: s.caps.NativeLimit, trust: 1}}
}

// hand holds the messages that were received and not let in yet, oldest first.
type hand []*job

func (h *hand) pop() *job {
	j := (*h)[0]
	(*h)[0] = nil
	*h = (*h)[1:]
	return j
}

func (h *hand) unpop(j *job) { *h = slices.Insert(*h, 0, j) }

// putBack gives back the matching messages, starting at index i.
func (h *hand) putBack(i int, match func(*job) bool) {
	rest := (*h)[i:]
	*h = slices.Clone((*h)[:i])
	for _, j := range rest {
		if match(j) {
			j.putBack()
		} else {
			*h = append(*h, j)
		}
	}
}

// dispatch receives deliveries and starts their handlers, until ctx or the session
// ends.
func (d *dispatcher) dispatch(ctx context.Context) {
	defer d.dropHand() // deferred, since a handler may end this goroutine
	d.listen(ctx)
	err := d.begin(ctx)
	if err == nil {
		d.consumer.status.set(StateAttached, nil)
		d.consumer.status.update(func(h *Health) { h.Broker = d.stint.caps.Broker })
		d.consumer.event(Event{Kind: EventAttached, Text: d.stint.caps.Broker})
		d.consumer.tellDoubts(d.stint.caps)
	}
	for err == nil && ctx.Err() == nil {
		switch d.pace {
		case paceCareful, paceFull:
			err = d.next(ctx)
		case paceAlone:
			err = d.isolate(ctx)
		case paceStanding:
			err = d.standStill(ctx)
		}
	}
	if ctx.Err() == nil {
		d.stint.end(err)
		return
	}
	d.handBack()
}

// handBack stops the flow and gives back the messages that have not started. The end of the session does that, too, but
// some brokers count it as a crash: two deploys in a row would make suspects of innocents. A message that is already
// charged goes back with a stamp instead.
func (d *dispatcher) handBack() {
	if d.stint.singleActive.draws() {
		d.spareHand()
	}
	if !d.stint.stamps() || d.stint.singleActive.pauseHandsOver() {
		return
	}
	ctx, cancel := context.WithTimeout(d.consumer.last, callTimeout)
	defer cancel()
	if d.takeInHand(ctx) == nil {
		d.spareHand()
	}
}

func (d *dispatcher) spareHand() {
	for len(d.hand) > 0 {
		d.stint.spare(d.hand.pop())
	}
}

func (d *dispatcher) dropHand() {
	d.stint.abandon(len(d.hand))
	d.hand = nil
}

// setPace is the only way from one pace to another.
func (d *dispatcher) setPace(p pace) {
	d.pace = p
	d.consumer.status.update(func(h *Health) { h.OneAtATime = p == paceAlone })
}

// next lets one message in, or finds out why none may come.
func (d *dispatcher) next(ctx context.Context) error {
	switch {
	case d.consumer.halted():
		d.setPace(paceStanding)
		return nil
	case len(d.hand) > 0:
		return d.meet(ctx, d.hand.pop())
	case d.consumer.copies.crowded() && d.stint.singleActive.mayPauseNow():
		return d.makeRoom(ctx)
	}
	got, err := d.stint.session.Receive(d.waiting)
	switch {
	case err == nil:
		return d.meet(ctx, d.stint.received(got))
	case d.waiting.Err() != nil && ctx.Err() == nil:
		d.listen(ctx) // somebody nudged: look again
		return nil
	case errors.Is(err, broker.ErrPaused) && ctx.Err() == nil:
		return d.flow(ctx, d.pace) // the last handler handed over, but the halt has since ended
	default:
		return err
	}
}

// listen lets [Consumer.nudge] end the next wait for a delivery.
func (d *dispatcher) listen(ctx context.Context) {
	waiting, call := context.WithCancel(ctx)
	d.waiting = waiting
	if before := d.consumer.caller.Swap(&call); before != nil {
		(*before)()
	}
}

// meet lets a message in at the pace that it calls for.
func (d *dispatcher) meet(ctx context.Context, j *job) error {
	next := d.paceFor(j)
	if next == d.pace {
		return d.take(ctx, j)
	}
	d.hand.unpop(j)
	if next == paceAlone {
		d.setPace(next)
		return nil
	}
	return d.change(ctx, next)
}

// paceFor counts a message, and chooses the pace at which it comes in.
func (d *dispatcher) paceFor(j *job) pace {
	charged, enough := d.suspicion.see(j, d.consumer.cfg.Prefetch)
	switch {
	case d.stint.singleActive.pauseHandsOver():
		// A change of pace would hand the queue to the next consumer while handlers still run here. So stay careful.
	case d.stint.caps.Attempts && charged && !d.suspicion.mayGoBack(j):
		// It cannot come back with its neighbours. And a pause would spend the last delivery of those behind it in its group.
	case d.pace == paceFull && charged:
		return paceCareful
	case j.known.Unstamped && d.stint.caps.Stamp:
		// It goes back with its count, and does not run.
	case d.suspicion.suspects(j):
		return paceAlone
	case d.pace == paceCareful && enough && d.consumer.cfg.Prefetch > d.consumer.cfg.Concurrency:
		if d.suspicion.clean = 0; d.consumer.patient() {
			return paceFull
		}
	}
	return d.pace
}

// flow lets messages come at a pace, unless there is a reason to take none.
func (d *dispatcher) flow(ctx context.Context, p pace) error {
	if d.consumer.halted() {
		d.setPace(paceStanding)
		return nil
	}
	d.setPace(p)
	places := d.consumer.cfg.Prefetch
	if p == paceCareful {
		places = d.consumer.cfg.Concurrency
	}
	d.consumer.copies.round(places)
	return d.consume(ctx, places)
}

func (d *dispatcher) consume(ctx context.Context, prefetch int) error {
	return d.steer(ctx, func(ctx context.Context) error { return d.stint.session.Consume(ctx, prefetch) })
}

// steer starts or stops the flow. If the consumer is stopped meanwhile, the broker still gets time to answer. A driver
// may end the session when such a request is cut off, and the running handlers would lose their grace period.
func (d *dispatcher) steer(ctx context.Context, request func(context.Context) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	asking, cancel := context.WithCancel(d.consumer.last)
	defer cancel()
	defer context.AfterFunc(d.stint.stopping, func() {
		sleep(asking, callTimeout)
		cancel()
	})()
	if err := request(asking); err != nil {
		return err
	}
	return ctx.Err()
}

// makeRoom starts a new prefetch that does not count the messages whose copies are stuck.
func (d *dispatcher) makeRoom(ctx context.Context) error {
	if d.stint.singleActive.pauseHandsOver() {
		if j := d.arriving(ctx); j != nil {
			return d.meet(ctx, j) // or it would run beside the next consumer, which takes over at the pause
		}
	}
	if err := d.takeInHand(ctx); err != nil {
		return err
	}
	return d.flow(ctx, d.pace)
}

// change goes on at the pace that the message at the head of the hand calls for. If that pace is careful, the other
// charged messages go back, so that another crash does not charge them again.
func (d *dispatcher) change(ctx context.Context, p pace) error {
	if err := d.takeInHand(ctx); err != nil {
		return err
	}
	switch {
	case p != paceCareful:
	case d.stint.caps.Attempts:
		// Going back costs as much as a crash, but they come again at once, and the head only after its lease. The head
		// runs before the flow starts, or it would have them beside it again.
		d.hand.putBack(1, d.suspicion.mayGoBack)
		if err := d.takeDownTo(ctx, len(d.hand)-1); err != nil {
			return err
		}
	case !d.stint.stamps():
		d.hand.putBack(1, d.suspicion.charged)
	case d.stint.canPutBack():
		d.suspicion.thin(&d.hand)
	}
	return d.flow(ctx, p)
}

// isolate runs the suspect at the head of the hand with nobody beside it but other suspects. The first runs alone. When
// the process survives that, twice as many may run together the next time, so messages charged by a lost connection get
// through quickly. A message that the next failure may park runs strictly alone. Innocents go first. Suspects that do not
// fit go back uncharged and come again, or stay in hand.
func (d *dispatcher) isolate(ctx context.Context) error {
	began := time.Now()
	defer func() { d.suspicion.spent += time.Since(began) }()
	leave, err := d.takeTurn(ctx)
	if leave == nil {
		return err
	}
	defer leave()
	head := d.hand[0].known.Crashes
	d.consumer.event(Event{Kind: EventIsolated, MessageID: d.hand[0].d.Message().ID, Crashes: head})
	if err := d.takeInHand(ctx); err != nil {
		return err
	}
	room := d.suspicion.room(d.hand[0])
	var innocents, group, rest []*job
	for i, j := range d.hand {
		switch {
		case !d.suspicion.suspects(j):
			innocents = append(innocents, j)
		case i == 0, len(group) < room && !d.suspicion.lastChance(j):
			group = append(group, j)
		case d.stint.canPutBack() && !j.stays:
			j.putBack()
		default:
			rest = append(rest, j)
		}
	}
	d.hand = slices.Concat(innocents, group, rest)
	if err := d.takeDownTo(ctx, len(group)+len(rest)); err != nil {
		return err
	}
	if err := d.takeDownTo(ctx, len(rest)); err != nil {
		return err
	}
	d.suspicion.trust = min(2*d.suspicion.trust, d.consumer.cfg.Concurrency)
	return d.flow(ctx, paceCareful)
}

// takeDownTo lets messages in until n are left in hand, or none may come any more, and waits for those that run.
func (d *dispatcher) takeDownTo(ctx context.Context, n int) error {
	for len(d.hand) > n && !d.consumer.halted() {
		if err := d.take(ctx, d.hand.pop()); err != nil {
			return err
		}
	}
	return d.awaitRunning(ctx)
}

// awaitRunning waits up to aloneFor until only the hand and slow messages are in flight. If a slow one ends meanwhile,
// that says nothing of the others, so it counts again.
func (d *dispatcher) awaitRunning(ctx context.Context) error {
	end := time.Now().Add(aloneFor)
	for {
		slow := d.consumer.slots.runningFor(slowAfter)
		err := d.stint.waitFor(ctx, len(d.hand)+slow, time.Until(end))
		if err != nil || d.consumer.slots.runningFor(slowAfter) >= slow {
			return err
		}
	}
}

// takeInHand stops the flow and receives all that was on its way.
func (d *dispatcher) takeInHand(ctx context.Context) error {
	if err := d.steer(ctx, d.stint.session.Pause); err != nil {
		return err
	}
	for {
		got, err := d.stint.session.Receive(ctx)
		if errors.Is(err, broker.ErrPaused) {
			return nil
		}
		if err != nil {
			return err
		}
		d.hand = append(d.hand, d.stint.received(got))
	}
}

// lastTurn runs the message that the broker was sending when the stop came, and reports whether there was one. If it went
// back, it would run after messages that the next consumer has already started.
func (d *dispatcher) lastTurn() bool {
	j := d.arriving(d.consumer.work)
	if j == nil {
		return false
	}
	d.consumer.wg.Go(func() {
		if d.take(d.consumer.work, j) != nil {
			d.dropHand()
		}
	})
	return true
}

// arriving receives the message that the broker is sending, if there is one. A copy that is stored meanwhile draws a
// message, so the wait then begins again.
func (d *dispatcher) arriving(ctx context.Context) *job {
	for {
		before := d.consumer.copies.count()
		waiting, cancel := context.WithTimeout(ctx, onItsWay)
		got, err := d.stint.session.Receive(waiting)
		cancel()
		if err == nil {
			return d.stint.received(got)
		}
		if d.consumer.copies.count() >= before {
			return nil
		}
	}
}

// take runs the handler on a message once a slot is free, or settles it without running it. The slot, and not the
// session, bounds the handlers. When ctx or the session ends first, or the consumer halts, the message stays in hand.
func (d *dispatcher) take(ctx context.Context, j *job) error {
	if j.decision = admit(d.stint.policy, j.facts); !j.decision.run {
		j.settleUnrun()
		return nil
	}
	var place *slot
	err := d.awaitReturns(ctx)
	if err == nil {
		place, err = d.placeFor(ctx, j)
	}
	if err != nil {
		d.hand.unpop(j)
		return err
	}
	if !d.stint.singleActive.keepsOrder() && d.pace != paceStanding && d.consumer.halted() { // the halt began while it waited
		d.consumer.slots.free <- place
		d.hand.unpop(j)
		return nil
	}
	if j.d.Lapsed() {
		d.consumer.slots.free <- place
		d.stint.abandon(1)
		return nil
	}
	if cap(d.consumer.slots.free) == 1 {
		d.runAndWait(j, place)
		return nil
	}
	d.consumer.wg.Go(func() { j.run(place) })
	return nil
}

// runAndWait runs the only handler. That is fastest on the dispatcher's goroutine, but a handler that keeps the goroutine
// ends the session. This must not happen twice: while the broker takes no copies, the same message would end every session.
// Nor must it happen with messages in hand: nobody else could write them off, and they would be in flight for ever.
func (d *dispatcher) runAndWait(j *job, place *slot) {
	if len(d.hand) == 0 && !d.consumer.hijacked.Load() {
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

// placeFor is place, and records how long j has waited for the handlers of an earlier session. That only happens to the
// first messages of a session. They arrive together, so each has also waited as long as those before it.
func (d *dispatcher) placeFor(ctx context.Context, j *job) (*slot, error) {
	if d.begun == d.consumer.cfg.Concurrency {
		return d.place(ctx)
	}
	asked := time.Now()
	free, err := d.place(ctx)
	d.begun++
	d.behind += time.Since(asked)
	j.behind = d.behind
	return free, err
}

// place waits for a free slot.
func (d *dispatcher) place(ctx context.Context) (*slot, error) {
	if ctx.Err() != nil && !d.stint.singleActive.keepsOrder() { // see [dispatcher.lastTurn]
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
	case <-d.stint.session.Done():
		return nil, d.stint.session.Err()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
