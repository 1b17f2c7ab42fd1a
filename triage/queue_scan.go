package triage

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
)

// actionFunc says what to do with a selected message, or why it is refused.
type actionFunc func(m *broker.Stored) (a broker.Action, refusal string, err error)

// keepMessage leaves a message in its queue. It is also the action that comes with a refusal or an error.
var keepMessage = broker.Action{Verb: broker.VerbKeep}

// queueScan is one scan of one queue. Its counts come from two sides: the driver knows what was moved, and pick
// knows why the rest was not.
type queueScan struct {
	Bounds
	place            Place
	scanLimit        int  // how many messages to examine, from the head; 0 is no limit
	includeAmbiguous bool // an id selects every message that has it
	act              actionFunc
	limiter          wait.Limiter
	connecting       bool // the first move may spend its time slot on connecting
	matcher          *matcher

	seen           int
	movesRequested int        // messages that act chose to move
	inexact        int        // messages that only their spelling keeps from a removal
	stopped        bool       // pick ended the scan
	pickedByID     hashesByID // the messages that were picked by an id

	mu      sync.Mutex
	outcome Outcome
}

func newQueueScan(place Place, b Bounds, a actionFunc) *queueScan {
	return &queueScan{Bounds: b, place: place, act: a, pickedByID: hashesByID{}}
}

// newRemoval is newQueueScan for an operation after which the broker has no copy of the messages.
func newRemoval(place Place, b Bounds, a actionFunc) *queueScan {
	b.Select.Exact = true
	return newQueueScan(place, b, a)
}

func (p *queueScan) run(ctx context.Context, s broker.Sifter) (Outcome, error) {
	if err := p.Select.Validate(); err != nil {
		return Outcome{}, err
	}
	if p.Window == 0 {
		q, err := readcost.Inspect(ctx, s, p.place.Queue)
		if err != nil {
			return Outcome{}, err
		}
		p.Window = WindowOf(q.Depth)
	}
	if p.Window == 0 {
		return Outcome{}, nil
	}
	if p.Window > 0 {
		p.scanLimit = min(cmp.Or(p.scanLimit, p.Window), p.Window)
		p.outcome.Total = p.scanLimit
	}
	p.place.Of = broker.QueueName(ctx, s, p.place.Of)
	p.place.Also = queueNames(ctx, s, p.place.Also)
	p.matcher = p.Select.compile(time.Now(), p.Select.Exact)
	names, err := p.Select.resolveNames(ctx, s)
	if err != nil {
		return Outcome{}, err
	}
	p.matcher.names = names
	estimated := approximateCount(p.Window)
	if p.scanLimit != 0 {
		estimated = min(estimated, p.scanLimit)
	}
	estimate := sift.Estimate{Messages: estimated}
	done, err := s.Sift(ctx, p.place.Queue, broker.SiftOptions{
		Limit: p.scanLimit, Settled: p.onSettled, Failed: p.Failed, Paced: p.Rate > 0,
		SkipDueHolds: p.SkipDueHolds, Exhaustive: estimate.Dismiss, Rescue: defaultRescue,
	}, p.pick)
	p.onSettled(done)
	if p.Select.LeftOut != nil {
		p.Select.LeftOut(p.place.Queue, p.inexact)
	}
	if err == nil && !p.stopped {
		p.outcome.Gone = max(p.outcome.Total-done.Seen, 0)
		p.outcome.Incomplete = estimate.Incomplete(done)
	} else {
		p.outcome.Total = max(p.outcome.Total, estimated)
		p.outcome.Incomplete = done.Incomplete
	}
	if p.outcome.Unchecked.Count > 0 {
		unchecked.Warn(ctx, p.place.Queue+": "+p.outcome.Unchecked.String())
	}
	return p.outcome, err
}

func (p *queueScan) pick(ctx context.Context, m *broker.Stored) (broker.Action, error) {
	p.correctTotalForParts(m)
	if p.Limit > 0 && p.movesRequested >= p.Limit {
		p.stopped = true
		return broker.Action{Verb: broker.VerbStop}, nil
	}
	isSelected := p.selects(m)
	if !isSelected {
		return keepMessage, nil
	}
	p.Select.reportFound(m)
	isAmbiguous := p.hasAmbiguousID(m)
	if isAmbiguous {
		// Its position belongs to another message as soon as the first one has left.
		p.refuse(m, queues.AmbiguousID.Refusef("another message has this id, too. Positions change when messages leave: name this one by its new position, which peek shows"))
		return keepMessage, nil
	}
	if p.Counted != nil {
		wasCounted := p.Counted.take(m)
		if !wasCounted {
			p.mu.Lock()
			p.outcome.Unmatched++
			p.mu.Unlock()
			return keepMessage, nil
		}
	}
	// A stop must come before act, which may write or publish the message. After that it would be in both places.
	if err := p.awaitTurn(ctx); err != nil {
		p.stopped = true
		return broker.Action{Verb: broker.VerbStop}, err
	}
	turnBegan := time.Now()
	a, refusal, err := p.act(m)
	switch {
	case err != nil:
		p.stopped = true
		return broker.Action{Verb: broker.VerbStop}, err
	case refusal != "":
		p.refuse(m, refusal)
		return keepMessage, nil
	case a.Verb == broker.VerbKeep:
		return a, nil
	case a.Verb == broker.VerbStop:
		p.stopped = true
		return a, nil
	}
	p.limiter.Take(1, p.Rate, timerSlack+time.Since(turnBegan))
	p.connecting = p.movesRequested == 0
	p.movesRequested++
	return a, nil
}

// timerSlack is how late a timer may fire without lowering the rate.
const timerSlack = 5 * time.Millisecond

func (p *queueScan) awaitTurn(ctx context.Context) error {
	if p.connecting {
		p.connecting = false
		p.limiter.Restart()
	}
	if delay := p.limiter.Delay(p.Rate); delay > 0 {
		wait.Sleep(ctx, delay)
	}
	return ctx.Err()
}

// correctTotalForParts corrects the total, which has counted each part of m. Some of them may lie beyond it.
func (p *queueScan) correctTotalForParts(m *broker.Stored) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.seen++
	p.outcome.MoreParts += m.MoreParts
	p.outcome.Total = max(p.outcome.Total-m.MoreParts, p.seen)
}

// hasAmbiguousID reports whether m was picked by an id that an earlier message has, too.
func (p *queueScan) hasAmbiguousID(m *broker.Stored) bool {
	if p.includeAmbiguous || len(p.Select.IDs) == 0 || m.Capture == nil {
		return false
	}
	if slices.Contains(p.Select.IDs, positionRef(m)) {
		return false // a position names exactly one message
	}
	if p.pickedByID.has(m) {
		return !p.pickedByID.same(m)
	}
	p.pickedByID.add(m)
	return false
}

// selects reports whether the operation applies to m. If not, it counts the reason.
func (p *queueScan) selects(m *broker.Stored) bool {
	meant, unknown := p.place.has(m)
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case unknown:
		p.outcome.Unknown++
	case !meant:
		p.outcome.Elsewhere++
	default:
		v := p.matcher.match(m)
		if v.selected {
			return true
		}
		p.outcome.Unmatched++
		if v.inexact {
			p.inexact++
		}
		if v.doubt != nil {
			p.outcome.Unchecked.add(Unchecked{1, v.doubt.Error()})
		}
	}
	return false
}

func (p *queueScan) refuse(m *broker.Stored, why string) {
	p.mu.Lock()
	p.outcome.Refused++
	p.mu.Unlock()
	if p.Refused != nil {
		p.Refused(Refusal{Message: m, Why: why})
	}
}

// onSettled is called by the driver, from any goroutine.
func (p *queueScan) onSettled(s broker.Sifted) {
	p.mu.Lock()
	p.outcome.Moved = s.Copied + s.Dropped + s.Replied
	p.outcome.Failed = s.Failed
	now := p.outcome
	p.mu.Unlock()
	if p.Moved != nil {
		p.Moved(now)
	}
}
