package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/declarelog"
	"github.com/holdfast-mq/holdfast/store"
)

const (
	openTimeout = 30 * time.Second

	// minMisconfiguredBackoff is the first wait after the broker reports a destination as missing or forbidden. It is longer
	// than usual, because a person must fix that.
	minMisconfiguredBackoff = time.Second

	// healthyAfter is how long an outlet must last to reset the backoff.
	healthyAfter = 10 * time.Second
)

// DestinationState says whether a relay can publish to a destination. The set is
// closed.
type DestinationState string

// The states of a destination.
const (
	DestinationOpening   DestinationState = "opening"   // not known yet
	DestinationOpen      DestinationState = "open"      // the relay can publish
	DestinationIdle      DestinationState = "idle"      // closed until the next row
	DestinationDown      DestinationState = "down"      // the broker does not answer
	DestinationMissing   DestinationState = "missing"   // it does not exist
	DestinationForbidden DestinationState = "forbidden" // the relay may not write there
	DestinationTripped   DestinationState = "tripped"   // it keeps refusing rows, which are tried now and then
	DestinationBlocked   DestinationState = "blocked"   // the broker accepts no publishes
)

// destinationPublisher publishes to one destination. It keeps an outlet open, reopens it when it ends, and limits how many
// rows may be claimed.
type destinationPublisher struct {
	name  string
	relay *Relay
	pool  *publisherPool

	// Only the dispatcher uses these: the lanes that may have rows, the busy lanes, and the number of running batches.
	pending      pendingLanes
	busyLanes    laneSet
	nextLane     int // where the round-robin over lanes continues
	batches      int
	queued       bool
	noLeaveRows  bool // no row of its last claim had Leave set
	hitByteLimit bool // a claim hit its byte limit: claim one lane at a time, or the first would starve the rest

	mu              sync.Mutex
	outlet          broker.Outlet // nil while there is none
	state           DestinationState
	err             error     // why there is none
	since           time.Time // of its state
	blockReason     string
	breaker         breaker
	backoff         backoff
	hasPublished    bool // since the outlet was opened
	users           int  // batches that may publish
	retryingRefused bool // one of them has rows that were refused before
	lastUsed        time.Duration
	cancelOutlet    context.CancelFunc // closes the outlet when it is evicted
	reopen          chan struct{}
}

var errOutletEvicted = errors.New("outbox: nobody uses the outlet, and others need its place")

// run keeps an outlet open until ctx ends, and then closes it. It waits for the rows in flight until
// graceCtx ends.
func (p *destinationPublisher) run(ctx, graceCtx context.Context) {
	for ctx.Err() == nil && p.pool.acquireSlot() {
		start := p.relay.now()
		err := p.open(ctx)
		if err == nil {
			err = p.waitForOutletEnd(ctx, graceCtx)
		}
		p.pool.releaseSlot()
		switch {
		case ctx.Err() != nil:
		case errors.Is(err, errOutletEvicted):
			select {
			case <-p.reopen:
			case <-ctx.Done():
			}
		default:
			wait.Sleep(ctx, p.recordOutletFailure(err, p.relay.now()-start))
		}
	}
}

func (p *destinationPublisher) open(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	outlets := p.relay.outlets
	if len(p.name) > maxName { // only Add checks this, and waiting would not help
		outlets = publisherAdapter{invalidDestination{}}
	} else if err := p.declare(ctx); err != nil {
		return err
	}
	outlet, err := outlets.OpenOutlet(ctx, p.name, p.handleNotice)
	if err != nil {
		return err
	}
	p.mu.Lock()
	first := p.state != DestinationOpen && p.state != DestinationIdle
	p.outlet, p.state, p.err, p.hasPublished, p.lastUsed = outlet, DestinationOpen, nil, false, p.relay.now()
	p.mu.Unlock()
	if first {
		p.relay.emit(RelayEvent{Kind: RelayOpened, Destination: p.name})
	}
	p.pool.wakeDispatcher()
	return nil
}

// declare runs before each opening, because an outlet also ends when somebody deletes its exchange.
func (p *destinationPublisher) declare(ctx context.Context) error {
	cfg := &p.relay.cfg
	declarer, can := cfg.Broker.(broker.Declarer)
	if !can || p.name == "" || !cfg.route(p.name).Declare {
		return nil
	}
	ctx = declarelog.With(ctx, declarelog.Log{
		Created: func(text string) { cfg.Logger.Info("holdfast: relay: declared", "relay", cfg.Name, "text", text) },
		Warning: func(text string) { p.handleNotice(broker.Notice{Kind: broker.NoticeWarning, Text: text}) },
	})
	return declarer.Declare(ctx, "", broker.Declaration{Bindings: []broker.Binding{{Exchange: p.name}}})
}

// invalidDestination fails the rows of a destination whose name is too long.
type invalidDestination struct{}

func (invalidDestination) Publish(_ context.Context, to broker.Target, _ *broker.Message) error {
	return fmt.Errorf("%w: the destination has %d bytes: at most %d", broker.ErrConfig, len(to.Exchange), maxName)
}

// waitForOutletEnd blocks until the outlet fails, is evicted or ctx ends.
func (p *destinationPublisher) waitForOutletEnd(ctx, graceCtx context.Context) error {
	outletCtx, evict := context.WithCancel(ctx)
	defer evict()
	p.mu.Lock()
	outlet := p.outlet
	p.cancelOutlet = evict
	p.mu.Unlock()
	select {
	case <-outlet.Done():
	case <-outletCtx.Done():
		_ = outlet.Close(graceCtx) // each row that is cut off gets its own error
	}
	<-outlet.Done()
	p.mu.Lock()
	blocked := p.blockReason != ""
	// it can no longer report the end of a block
	p.outlet = nil
	p.blockReason = ""
	p.mu.Unlock()
	if blocked {
		p.relay.blockChanged()
	}
	if outletCtx.Err() != nil && ctx.Err() == nil {
		return errOutletEvicted
	}
	return outlet.Err()
}

// evictIfIdle closes an unused outlet to free its slot.
func (p *destinationPublisher) evictIfIdle() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.outlet == nil || p.users > 0 || p.cancelOutlet == nil {
		return false
	}
	p.outlet = nil
	p.state = DestinationIdle
	select {
	case <-p.reopen: // left over from before it opened
	default:
	}
	p.cancelOutlet()
	p.cancelOutlet = nil
	return true
}

// recordOutletFailure notes why there is no outlet and returns how long to wait for the next try. Each new state is reported once.
func (p *destinationPublisher) recordOutletFailure(err error, lasted time.Duration) time.Duration {
	state, kind, first := DestinationDown, RelayClosed, minBackoff
	switch {
	case errors.Is(err, broker.ErrMissing):
		state = DestinationMissing
		kind = RelayMissing
		first = minMisconfiguredBackoff
	case errors.Is(err, broker.ErrPermission):
		state = DestinationForbidden
		kind = RelayForbidden
		first = minMisconfiguredBackoff
	}
	p.mu.Lock()
	if lasted >= healthyAfter || p.hasPublished {
		p.backoff.reset()
	}
	reported := p.state == state
	if !reported {
		p.since = time.Now()
	}
	p.state = state
	p.err = err
	p.hasPublished = false
	wait := p.backoff.next(first, maxBackoff)
	p.mu.Unlock()
	if !reported {
		p.relay.emit(RelayEvent{Kind: kind, Destination: p.name, Wait: wait, Err: err})
	}
	return wait
}

// handleNotice is called from the driver's goroutines.
func (p *destinationPublisher) handleNotice(n broker.Notice) {
	if n.Kind == broker.NoticeWarning {
		p.relay.emit(RelayEvent{Kind: RelayWarning, Destination: p.name, Text: n.Text})
		return
	}
	p.mu.Lock()
	switch n.Kind {
	case broker.NoticeBlocked:
		p.blockReason = cmp.Or(n.Text, "the broker gave no reason")
	case broker.NoticeUnblocked:
		p.blockReason = ""
	}
	p.mu.Unlock()
	p.relay.blockChanged()
	p.pool.wakeDispatcher()
}

// acquire returns how many rows may be claimed for the destination now, up to maxRows. Unless it returns 0,
// the outlet stays open until release.
func (p *destinationPublisher) acquire(now time.Duration, maxRows int, refused bool) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if refused {
		maxRows = p.breaker.limit(now, maxRows)
	}
	switch {
	case maxRows == 0, refused && p.retryingRefused:
		return 0
	case p.outlet == nil:
		select {
		case p.reopen <- struct{}{}:
		default:
		}
		return 0
	}
	p.users++
	p.retryingRefused = p.retryingRefused || refused
	return maxRows
}

func (p *destinationPublisher) release(refused bool) {
	p.mu.Lock()
	p.users--
	p.retryingRefused = p.retryingRefused && !refused
	p.lastUsed = p.relay.now()
	p.mu.Unlock()
	p.evictIfContended()
}

// evictIfContended frees the slot of an idle outlet if another destination waits for one.
func (p *destinationPublisher) evictIfContended() {
	if p.pool.waiting.Load() > 0 {
		p.evictIfIdle()
	}
}

// currentOutlet returns the outlet, or says why there is none.
func (p *destinationPublisher) currentOutlet() (broker.Outlet, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.outlet == nil {
		return nil, &unsentError{class: stateClass[p.state], err: cmp.Or(p.err, fmt.Errorf("%q is not open yet", p.name))}
	}
	return p.outlet, nil
}

var stateClass = map[DestinationState]store.Class{
	DestinationMissing: store.ClassMissing, DestinationForbidden: store.ClassPermission,
}

// recordResult records how the publication of a row ended. refused says whether the row was refused before.
func (p *destinationPublisher) recordResult(err error, refused bool, now time.Duration) {
	effect, class := classifyPublishError(err)
	var ev RelayEvent
	p.mu.Lock()
	switch {
	case effect == effectDone:
		p.hasPublished = true
		if refused && p.breaker.recordSuccess() {
			ev.Kind = RelayMended
		}
	case refused && class.OfSome():
		if wait, opened := p.breaker.recordRefusal(now); opened {
			if p.breaker.trips == 1 {
				p.since = time.Now()
			}
			ev = RelayEvent{Kind: RelayTripped, Class: class, Wait: wait, Err: err}
		}
	}
	p.mu.Unlock()
	if ev.Kind != "" {
		ev.Destination = p.name
		p.relay.emit(ev)
	}
}

// resetBreaker closes the breaker of a destination that has no refused rows left. No retry could close it.
func (p *destinationPublisher) resetBreaker() {
	p.mu.Lock()
	was := p.breaker.recordSuccess()
	p.mu.Unlock()
	if was {
		p.relay.emit(RelayEvent{Kind: RelayMended, Destination: p.name})
	}
}

func (p *destinationPublisher) status(now time.Duration) DestinationStatus {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := DestinationStatus{Destination: p.name, State: p.state, Since: p.since, Err: p.err}
	switch {
	case p.outlet == nil:
	case p.blockReason != "":
		s.State = DestinationBlocked
		s.Err = errors.New(p.blockReason)
	case p.breaker.trips > 0:
		s.State = DestinationTripped
		s.Wait = max(p.breaker.retryAt-now, 0)
	}
	return s
}
