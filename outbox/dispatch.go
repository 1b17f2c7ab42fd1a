package outbox

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

const (
	// batchesAtOnce limits the batches in flight across all destinations. A destination that has none may still begin
	// one, so that missing confirms from others do not block it.
	batchesAtOnce = 64

	// carefulBatch limits a claim for a destination whose rows have Leave set. After a crash a person must check every
	// such row that was claimed, published or not.
	carefulBatch = 50

	// batchBytes limits the total payload size of one claim, not counting its last row.
	batchBytes = 8 << 20

	// pruneEvery is how often published rows are removed, pruneBatch at a time.
	pruneEvery = time.Minute
	pruneBatch = 1000

	// longLook is the longest that a look for rows may take.
	longLook = 10 * time.Minute

	// lastWords limits how long a stopping relay may keep writing.
	lastWords = 5 * time.Second
)

// dispatcher is the one goroutine that decides when a relay beats and looks, and who
// works on its lanes.
type dispatcher struct {
	*Relay
	tenure *tenure
	queue  []*exit // those with rows to claim, in turn
	busy   int     // batches
	done   chan report
	late   sync.WaitGroup // goroutines that prune, or record rows that were locked

	looks   chan sight
	looking bool
	blind   int // looks in a row that failed

	nextBeat time.Duration
	nextLook time.Duration
	patience backoff // with the database

	resume  time.Duration // when to claim again after claims that failed
	stumble backoff
}

// sight is the result of a look.
type sight struct {
	store.Found
	held []store.Lease
	took time.Duration
	err  error
}

func newDispatcher(r *Relay) *dispatcher {
	return &dispatcher{
		Relay: r, tenure: newTenure(r),
		done: make(chan report, batchesAtOnce), looks: make(chan sight, 1),
	}
}

func (d *dispatcher) run(ctx context.Context) {
	hard, cut := context.WithCancel(context.Background())
	defer cut()
	d.tell(RelayEvent{Kind: RelayStarted})
	if d.cfg.Keep > 0 {
		d.late.Go(func() { d.prune(ctx) })
	}
	for ctx.Err() == nil {
		if d.now() >= d.nextBeat {
			d.beat(ctx)
		}
		if d.now() >= d.nextLook && !d.looking {
			d.look(ctx)
		}
		d.assign(ctx, hard)
		d.rest(ctx)
	}
	d.stop(cut)
}

// beatEvery is how often a relay beats. It bounds how late a death is seen.
func (d *dispatcher) beatEvery() time.Duration { return min(d.cfg.Lease/3, time.Second) }

// beat tells the others that this relay is there, learns which of its lanes it still has, and takes or gives up lanes to
// reach its share.
func (d *dispatcher) beat(ctx context.Context) {
	start := d.now()
	d.tenure.self.Closed = d.exits.closed()
	s, err := d.tenure.beat(ctx)
	now := d.now()
	d.nextBeat = now + d.beatEvery()
	if err != nil {
		d.nextBeat = now + d.patience.next(firstWait, d.beatEvery())
		if errors.Is(err, store.ErrUnreachable) { // a server can recover from a crash and keep its start time
			d.tenure.server, d.resume = time.Time{}, max(d.resume, d.nextBeat)
		}
		return
	}
	d.patience.reset()
	d.tenure.renew(s, start, now)
	if d.tenure.balance(ctx, s) {
		d.nextLook = 0
	}
	d.show()
	d.tenure.forget(ctx, s, now)
}

// prune removes rows that were published long ago, for as long as the relay runs.
func (r *Relay) prune(ctx context.Context) {
	for pause(ctx, pruneEvery) {
		for n := pruneBatch; n == pruneBatch; {
			var err error
			_ = r.callForWork(ctx, func(ctx context.Context) error {
				if n, err = r.cfg.Outbox.Prune(ctx, r.cfg.Keep, pruneBatch, nil); errors.Is(err, store.ErrRefused) {
					return nil // a relay works without this right
				}
				return err
			})
			if errors.Is(err, store.ErrRefused) {
				r.tell(RelayEvent{Kind: RelayUnpruned, Err: err})
				pause(ctx, time.Hour) // a login may work again, or somebody grants the right
			}
		}
	}
}

// look asks where there are rows. Nobody waits for the answer: a look at
// everything may take long, and the relay must go on beating.
func (d *dispatcher) look(ctx context.Context) {
	d.nextLook = d.now() + d.cfg.Poll
	held := d.tenure.leases(func(l *lane) bool { return !l.lapsed })
	if len(held) == 0 {
		return
	}
	d.looking = true
	limit := doubled(max(d.cfg.Lease, leastWork), d.blind, longLook) // the first one may have much to walk over
	go func() {
		s := sight{held: held}
		start := d.now()
		s.err = d.callWithin(ctx, limit, func(ctx context.Context) (err error) {
			s.Found, err = d.cfg.Outbox.Look(ctx, d.tenure.self.ID, held)
			return err
		})
		s.took = d.now() - start
		d.looks <- s
	}()
}

// saw handles the result of a look.
func (d *dispatcher) saw(s sight) {
	d.looking = false
	if s.err == nil || errors.Is(s.err, store.ErrBusy) {
		d.noteDatabase(&d.locked, s.err)
	}
	if s.err != nil {
		d.blind++
		d.nextLook = d.now() + d.patience.next(firstWait, soon)
		return
	}
	d.blind = 0
	d.nextLook = max(d.nextLook, d.now()+min(5*s.took, soon)) // poll a slow database less often
	for _, l := range s.held {
		if have := d.tenure.lanes[l.Lane]; have != nil && have.lease == l {
			have.settled = true
		}
	}
	for i := range s.Orphans {
		d.tellOrphan(&s.Orphans[i])
	}
	for _, p := range s.Places {
		d.exits.get(p.Destination).work.of(p.Refused).add(p.Lane)
	}
	d.exits.each(d.enqueue)
}

// enqueue gives a turn to a destination that has rows.
func (d *dispatcher) enqueue(e *exit) {
	if e.work != (work{}) && !e.queued {
		e.queued = true
		d.queue = append(d.queue, e)
	}
}

// assign starts work for the destinations whose turn it is. A destination that cannot take rows now leaves the queue
// until something has changed.
func (d *dispatcher) assign(ctx, hard context.Context) {
	for len(d.queue) > 0 && !d.gate.isShut() && d.now() >= d.resume && d.inTrouble() == nil {
		e := d.queue[0]
		d.queue = d.queue[1:]
		e.queued = false
		if b := d.batch(e); b != nil {
			d.busy++
			go func() { d.done <- b.work(ctx, hard, &d.late) }()
			d.enqueue(e)
		}
	}
}

// batch returns the next batch for a destination, or nil if none may begin. Rows that were refused before come first, but
// are rarely tried while the destination keeps refusing them.
func (d *dispatcher) batch(e *exit) *batch {
	for _, refused := range []bool{true, false} {
		if b := d.batchOf(e, refused); b != nil {
			return b
		}
	}
	e.spare()
	return nil
}

// hasRoom reports whether a destination may begin another batch.
func (d *dispatcher) hasRoom(e *exit) bool {
	return e.batches < d.cfg.Parallel && (e.batches == 0 || d.busy < batchesAtOnce)
}

func (d *dispatcher) batchOf(e *exit, refused bool) *batch {
	now, todo := d.now(), e.work.of(refused)
	var free laneSet
	for n := range (*todo &^ e.busy).from(0) {
		if l := d.tenure.lanes[n]; l != nil && l.settled && !l.lapsed && !l.excess && l.mayPublish(now) {
			free.add(n)
		}
	}
	most := d.cfg.Batch
	if !e.plain {
		most = min(most, carefulBatch)
	}
	if free == 0 || !d.hasRoom(e) {
		return nil
	}
	if most = e.enter(now, most, refused); most == 0 {
		return nil
	}
	width := min(most, max(len(d.tenure.lanes)/d.cfg.Parallel, 1))
	if e.heavy {
		width = 1
	}
	b := &batch{relay: d.Relay, exit: e, lanes: map[int]*lane{}}
	route := d.cfg.route(e.name)
	b.claim = store.Claim{Destination: e.name, Refused: refused, Strict: route.Strict, LeaveAll: route.leaves(), Bytes: batchBytes, Started: d.tenure.server}
	for n := range free.from(e.next) {
		if len(b.lanes) == width {
			e.next = n
			break
		}
		l := d.tenure.lanes[n]
		l.busy++
		e.busy.add(n)
		*todo &^= 1 << n
		b.lanes[n] = l
		b.claim.Leases = append(b.claim.Leases, l.lease)
	}
	b.claim.Limit = most / len(b.lanes)
	e.batches++
	return b
}

func (d *dispatcher) inTrouble() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.trouble
}

// ended handles the result of a batch.
func (d *dispatcher) ended(ctx context.Context, r report) {
	e := r.exit
	e.leave(r.refused)
	e.batches--
	d.busy--
	e.work.join(r.again)
	if r.claimed > 0 {
		e.plain, e.heavy = !r.careful, r.heavy
	}
	for n, l := range r.lanes {
		l.busy--
		e.busy &^= 1 << n
		if r.err != nil {
			e.work.of(r.refused).add(n) // no look reports these rows again
		}
		// An unanswered claim may have succeeded, and rows with unwritten outcomes may belong to another relay. Taking
		// the lane again settles both cases.
		if r.fenced.has(n) || r.err != nil && !errors.Is(r.err, store.ErrBusy) {
			l.lapsed = true
			d.nextBeat = 0
		}
	}
	d.stumbled(r.err)
	d.tenure.yieldExcess(ctx)
	d.enqueue(e)
}

// stumbled backs off after a failed claim. A successful beat in between does not prove that claims work.
func (d *dispatcher) stumbled(err error) {
	if err == nil {
		d.stumble.reset()
		return
	}
	d.resume = d.now() + d.stumble.next(firstWait, longWait)
}

// rest waits until there is something to do.
func (d *dispatcher) rest(ctx context.Context) {
	d.show()
	next := d.nextBeat
	if !d.looking {
		next = min(next, d.nextLook)
	}
	timer := time.NewTimer(max(next-d.now(), 0))
	defer timer.Stop()
	select {
	case r := <-d.done:
		d.ended(ctx, r)
		for len(d.done) > 0 {
			d.ended(ctx, <-d.done)
		}
	case s := <-d.looks:
		d.saw(s)
	case <-d.exits.wake:
		d.exits.each(d.enqueue)
	case <-timer.C:
	case <-ctx.Done():
	}
}

// stop ends the relay. It starts nothing new, waits for the rows in flight and records them. It hands over each lane as
// soon as the lane is idle.
func (d *dispatcher) stop(cut context.CancelFunc) {
	ctx := context.Background()
	for _, l := range d.tenure.lanes {
		l.excess = true
	}
	d.tenure.yieldExcess(ctx)
	grace := time.AfterFunc(d.cfg.Grace, d.exits.cut) // outlets then report the rows in flight as unknown
	defer grace.Stop()
	d.exits.stop()
	last := time.AfterFunc(d.cfg.Grace+lastWords, cut)
	defer last.Stop()
	beats := time.NewTicker(d.beatEvery())
	defer beats.Stop()
	for d.busy > 0 || d.looking {
		select {
		case r := <-d.done:
			d.ended(ctx, r)
		case <-d.looks:
			d.looking = false
		case <-beats.C: // keep the leases while outcomes are being recorded
			_, _ = d.tenure.beat(ctx)
		}
	}
	cut()
	d.late.Wait()
	d.tenure.yield(ctx, nil, true)
	d.mu.Lock()
	d.view.stopped, d.view.lanes, d.view.busy = true, 0, 0
	d.mu.Unlock()
	d.tell(RelayEvent{Kind: RelayStopped})
}

// show updates the view that Status reads.
func (d *dispatcher) show() {
	unseen := d.tenure.leases(func(l *lane) bool { return !l.settled || l.lapsed }) // there may be rows
	d.mu.Lock()
	defer d.mu.Unlock()
	idle := d.tenure.covered && len(unseen) == 0 && d.busy == 0 && len(d.queue) == 0
	d.view = view{id: d.tenure.self.ID, lanes: len(d.tenure.lanes), busy: d.busy, relays: d.tenure.alive, idle: idle}
}
