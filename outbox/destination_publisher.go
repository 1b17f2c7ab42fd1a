package outbox

// A relay publishes to each destination (an exchange, topic or stream) through an outlet: an asynchronous publisher of
// its own, such as an AMQP channel. So a missing or forbidden destination does not stop the others. Only maxOpenOutlets
// may be open at once. Each takes a slot of the publisherPool, and an idle one is evicted if its slot is needed.
//
// Start at [destinationPublisher.run].

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/store"
)

const (
	openTimeout = 30 * time.Second

	// minMisconfiguredBackoff starts the backoff after the broker reports a destination as missing or forbidden. It is
	// longer than the usual minBackoff, because a person must fix that.
	minMisconfiguredBackoff = time.Second

	// healthyAfter is how long an outlet must last to reset the backoff.
	healthyAfter = 10 * time.Second
)

// DestinationState says whether a relay can publish to a destination. The set is closed: there are no other values than
// those below.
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

// destinationPublisher publishes to one destination. It keeps an outlet open, and reopens it when it ends. Rows are
// claimed from the outbox table and published in batches, and it limits how many a batch may claim.
type destinationPublisher struct {
	name  string
	relay *Relay
	pool  *publisherPool

	// Only the dispatcher, the goroutine that starts batches, uses these. A lane is a partition of the outbox: see
	// [store.Lanes].
	pending           pendingLanes // lanes that may have rows for this destination
	busyLanes         laneSet      // lanes that one of its batches is working on
	nextLane          int          // where the round-robin over lanes continues
	batches           int          // running now
	queued            bool         // it is in dispatcher.ready, and waits for its turn
	allRowsRepeatable bool         // no row of its last claim had [Message.Leave]; otherwise claims are small
	hitByteLimit      bool         // a claim hit its byte limit: claim one lane at a time, or the first would starve the rest

	mu              sync.Mutex
	outlet          broker.Outlet // nil while there is none
	state           DestinationState
	err             error              // why there is no outlet
	since           time.Time          // when it began to fail or to refuse rows
	blockReason     string             // why the broker blocks publishes; empty if it does not
	breaker         breaker            // pauses the retries while the destination keeps refusing them
	backoff         backoff            // between tries to open an outlet
	hasPublished    bool               // since the outlet was opened; it resets the backoff
	users           int                // batches that may publish
	retryingRefused bool               // one of those batches retries refused rows
	lastUsed        time.Duration      // on the relay's clock, like each "now" here; the pool evicts by it
	cancelOutlet    context.CancelFunc // evicts the outlet; set just after it has opened
	reopen          chan struct{}      // asks run to open an evicted outlet again
}

var errOutletEvicted = errors.New("outbox: nobody uses the outlet, and others need its place")

// run keeps an outlet open until ctx ends, and then closes it. An evicted outlet stays closed until a batch needs it.
// Closing waits for the rows in flight until graceCtx ends.
func (p *destinationPublisher) run(ctx, graceCtx context.Context) {
	for ctx.Err() == nil && p.pool.acquireSlot() {
		start := p.relay.now()
		err := p.open(ctx)
		if err == nil {
			err = p.waitForOutletEnd(ctx, graceCtx)
		}
		p.pool.releaseSlot()
		switch {
		case ctx.Err() != nil: // the relay stops
		case errors.Is(err, errOutletEvicted):
			select {
			case <-p.reopen:
			case <-ctx.Done():
			}
		default:
			delay := p.recordOutletFailure(err, p.relay.now()-start)
			wait.Sleep(ctx, delay)
		}
	}
}

// open opens an outlet, stores it in p.outlet, and tells the dispatcher that batches may start.
func (p *destinationPublisher) open(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	outlets := p.relay.outlets
	// [Add] refuses a name that is too long, but a row may be written by other means. Waiting would not help. So open a
	// stand-in, whose error fails each row, without asking the broker.
	if len(p.name) > maxName {
		outlets = publisherAdapter{invalidDestination{}}
	} else if err := p.declare(ctx); err != nil {
		return err
	}
	outlet, err := outlets.OpenOutlet(ctx, p.name, p.handleNotice)
	if err != nil {
		return err
	}
	p.mu.Lock()
	newlyAvailable := p.state != DestinationOpen && p.state != DestinationIdle // a return from idle is no news
	p.outlet = outlet
	p.state = DestinationOpen
	p.err = nil
	p.hasPublished = false
	p.lastUsed = p.relay.now()
	p.mu.Unlock()
	if newlyAvailable {
		p.relay.emit(RelayEvent{Kind: RelayOpened, Destination: p.name})
	}
	p.pool.wakeDispatcher()
	return nil
}

// declare creates the exchange if the route asks for that. It runs before each opening, because the last outlet may
// have ended when somebody deleted the exchange.
func (p *destinationPublisher) declare(ctx context.Context) error {
	cfg := &p.relay.cfg
	declarer, canDeclare := cfg.Broker.(broker.Declarer)
	// The empty name is the default exchange, which cannot be declared.
	if !canDeclare || p.name == "" || !cfg.route(p.name).Declare {
		return nil
	}
	log := broker.DeclareLog{
		Created: func(text string) { cfg.Logger.Info("holdfast: relay: declared", "relay", cfg.Name, "text", text) },
		Warning: func(text string) { p.handleNotice(broker.Notice{Kind: broker.NoticeWarning, Text: text}) },
	}
	// Without a queue, a declaration creates only the exchanges of its bindings.
	return declarer.Declare(ctx, "", broker.Declaration{Bindings: []broker.Binding{{Exchange: p.name}}, Log: log})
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
		// The error can be ignored, because each row that is cut off gets its own.
		_ = outlet.Close(graceCtx)
	}
	<-outlet.Done() // after Close too, all results must be in
	p.mu.Lock()
	blocked := p.blockReason != ""
	p.outlet = nil
	p.cancelOutlet = nil
	p.blockReason = "" // an outlet that has ended cannot report the end of a block
	p.mu.Unlock()
	if blocked {
		p.relay.blockChanged() // the relay as a whole may no longer be blocked
	}
	if outletCtx.Err() != nil && ctx.Err() == nil { // only evictIfIdle cancels outletCtx alone
		return errOutletEvicted
	}
	return outlet.Err()
}

// evictIfIdle closes the outlet to free its slot, unless a batch is using it. It reports whether it did.
func (p *destinationPublisher) evictIfIdle() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.outlet == nil || p.users > 0 || p.cancelOutlet == nil { // nil: it has only just opened
		return false
	}
	p.outlet = nil
	p.state = DestinationIdle
	select {
	case <-p.reopen: // drop a request from before the outlet opened, which would reopen it at once
	default:
	}
	p.cancelOutlet()
	p.cancelOutlet = nil
	return true
}

// recordOutletFailure notes why there is no outlet, and returns how long to wait for the next try. lasted is the time
// since the try began. Each new state is reported once.
func (p *destinationPublisher) recordOutletFailure(err error, lasted time.Duration) time.Duration {
	state := DestinationDown
	kind := RelayClosed
	firstDelay := minBackoff
	switch {
	case errors.Is(err, broker.ErrMissing):
		state = DestinationMissing
		kind = RelayMissing
		firstDelay = minMisconfiguredBackoff
	case errors.Is(err, broker.ErrPermission):
		state = DestinationForbidden
		kind = RelayForbidden
		firstDelay = minMisconfiguredBackoff
	}
	p.mu.Lock()
	if lasted >= healthyAfter || p.hasPublished {
		p.backoff.reset()
	}
	alreadyReported := p.state == state
	if !alreadyReported {
		p.since = time.Now()
	}
	p.state = state
	p.err = err
	p.hasPublished = false
	delay := p.backoff.next(firstDelay, maxBackoff)
	p.mu.Unlock()
	if !alreadyReported {
		p.relay.emit(RelayEvent{Kind: kind, Destination: p.name, Wait: delay, Err: err})
	}
	return delay
}

// handleNotice passes on a driver's warning, or notes that the broker has blocked or unblocked publishes. It is called
// from the driver's goroutines.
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

// acquire reserves the outlet for a batch, and returns how many rows the batch may claim, up to maxRows. isRetry says
// that the batch is for rows that were refused before. Unless acquire returns 0, the outlet is not evicted until
// release. If there is no outlet, acquire asks for one and returns 0.
//
// Only one batch at a time may retry. So the circuit breaker's limit, which applies to one batch, is also the limit for
// the destination.
func (p *destinationPublisher) acquire(now time.Duration, maxRows int, isRetry bool) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if isRetry {
		maxRows = p.breaker.limit(now, maxRows)
	}
	switch {
	case maxRows == 0, isRetry && p.retryingRefused: // the breaker pauses retries, or another batch is retrying
		return 0
	case p.outlet == nil:
		select {
		case p.reopen <- struct{}{}:
		default:
		}
		return 0
	}
	p.users++
	if isRetry {
		p.retryingRefused = true
	}
	return maxRows
}

// release ends a reservation that acquire has made with the same isRetry.
func (p *destinationPublisher) release(isRetry bool) {
	p.mu.Lock()
	p.users--
	if isRetry {
		p.retryingRefused = false
	}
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

// isReachable reports whether the last try to open an outlet has succeeded.
func (p *destinationPublisher) isReachable() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state == DestinationOpen || p.state == DestinationIdle
}

// isOpening reports whether the first try to open an outlet has no result yet.
func (p *destinationPublisher) isOpening() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state == DestinationOpening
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

// stateClass is the class of failure to record on a row that is given back unsent because its destination is in this
// state. Other states record none.
var stateClass = map[DestinationState]store.Class{
	DestinationMissing: store.ClassMissing, DestinationForbidden: store.ClassPermission,
}

// recordResult updates the circuit breaker with the result of a row's publication. isRetry says that the row was
// refused before: the breaker ignores the results of other rows.
func (p *destinationPublisher) recordResult(err error, isRetry bool, now time.Duration) {
	effect, class := classifyPublishError(err)
	var event RelayEvent
	p.mu.Lock()
	switch {
	case effect == effectDone:
		p.hasPublished = true
		if isRetry && p.breaker.recordSuccess() {
			event.Kind = RelayMended
		}
	// The row was refused again. AffectsOnlySome selects the refusals that may concern only some rows, such as a routing key
	// without a queue.
	case isRetry && class.AffectsOnlySome():
		if pause, opened := p.breaker.recordRefusal(now); opened {
			if p.breaker.trips == 1 { // the first pause of a series
				p.since = time.Now()
			}
			event = RelayEvent{Kind: RelayTripped, Class: class, Wait: pause, Err: err}
		}
	}
	p.mu.Unlock()
	if event.Kind != "" {
		event.Destination = p.name
		p.relay.emit(event)
	}
}

// resetBreaker resets the breaker of a destination that has no refused rows left. It would otherwise stay tripped,
// because there is no retry that could succeed.
func (p *destinationPublisher) resetBreaker() {
	p.mu.Lock()
	wasOpen := p.breaker.recordSuccess()
	p.mu.Unlock()
	if wasOpen {
		p.relay.emit(RelayEvent{Kind: RelayMended, Destination: p.name})
	}
}

func (p *destinationPublisher) status(now time.Duration) DestinationStatus {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := DestinationStatus{Destination: p.name, State: p.state, Since: p.since, Err: p.err}
	switch {
	case p.outlet == nil: // p.state says why
	case p.blockReason != "":
		s.State = DestinationBlocked
		s.Err = errors.New(p.blockReason)
	case p.breaker.trips > 0:
		s.State = DestinationTripped
		s.Wait = max(p.breaker.retryAt-now, 0)
	}
	return s
}
