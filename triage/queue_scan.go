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

// Outcome counts what an operation has done. The counts are right even if the operation returned an error:
// then they say how far it got.
type Outcome struct {
	// Total is how many messages the operation had to examine. Later arrivals do not count.
	Total int `json:"total"`

	// Moved is how many messages were replayed, resumed, removed or answered.
	Moved int `json:"moved"`

	// Refused is how many selected messages must not be moved. The operation's Refused function was called for
	// each.
	Refused int `json:"refused"`

	// Failed is how many messages stay because their copy did not arrive. The operation's Failed function was
	// called for each.
	Failed int `json:"failed"`

	// Unmatched messages are not in the selection. Elsewhere counts those that belong
	// to other queues, and Unknown those whose queue is not known.
	Unmatched int `json:"unmatched"`
	Elsewhere int `json:"elsewhere"`
	Unknown   int `json:"unknown"`

	// Unchecked counts those of Unmatched that might have matched, if their values could be read.
	Unchecked Unchecked `json:"unchecked,omitzero"`

	// Gone is how many of Total were no longer there. Somebody else took them after they were counted, or the
	// broker had not yet returned messages that somebody was browsing.
	Gone int `json:"gone"`

	// MoreParts is how much the queue's depth exceeds Total, because large messages
	// were parked in several parts.
	MoreParts int `json:"more_parts,omitempty"`

	// Incomplete says why the queue may have messages that Total lacks. The driver has a doubt ([broker.Sifted]), or
	// the scan saw fewer messages than an approximate count had.
	Incomplete string `json:"incomplete,omitempty"`
}

// Add adds the counts from another queue.
func (o *Outcome) Add(in Outcome) {
	o.Total += in.Total
	o.Moved += in.Moved
	o.Refused += in.Refused
	o.Failed += in.Failed
	o.Unmatched += in.Unmatched
	o.Unchecked.add(in.Unchecked)
	o.Elsewhere += in.Elsewhere
	o.Unknown += in.Unknown
	o.Gone += in.Gone
	o.MoreParts += in.MoreParts
	o.Incomplete = cmp.Or(o.Incomplete, in.Incomplete)
}

// Left returns how many of Total were not examined, because the operation ended early.
func (o Outcome) Left() int {
	return max(o.Total-o.Moved-o.Refused-o.Failed-o.Unmatched-o.Elsewhere-o.Unknown-o.Gone, 0)
}

// Kept returns how many of Total are still where they were.
func (o Outcome) Kept() int { return max(o.Total-o.Moved-o.Gone, 0) }

// Refusal is a selected message that must not be moved, with the reason.
type Refusal struct {
	Message *broker.Stored
	Why     string
}

// Code names the kind of refusal, such as "unknown-queue". It is empty for that of your own [Veto].
func (r Refusal) Code() string { return string(queues.CodeOf(r.Why)) }

// Veto is asked just before a message is copied or removed. With a refusal, that message stays. An error ends the operation.
type Veto func(m *broker.Stored, a broker.Action) (refusal string, err error)

// apply returns a, unless v objects.
func (v Veto) apply(m *broker.Stored, a broker.Action) (broker.Action, string, error) {
	if v == nil {
		return a, "", nil
	}
	if why, err := v(m, a); why != "" || err != nil {
		return broker.Action{}, why, err
	}
	return a, "", nil
}

// Bounds are the settings that all moving operations share.
type Bounds struct {
	// Select selects the messages.
	Select Selection

	// Limit is the most messages to move; 0 means no limit.
	Limit int

	// Counted, if set, limits the operation to messages that were counted before.
	Counted Counted

	// Window is how many messages were waiting when they were counted, so that the operation leaves later ones
	// alone. 0 means that the operation counts them itself. Get it from [WindowOf].
	Window int

	// Rate is the most messages to move in a second; 0 means no limit.
	Rate float64

	// Moved is called with the counts so far, Refused for each refusal, and Failed for
	// each message whose copy has failed. They may be nil and must not block.
	Moved   func(Outcome)
	Refused func(Refusal)
	Failed  func(*broker.Stored, error)

	// Exported is called for each message that [Export] writes. It may be nil.
	Exported func(*broker.Stored)

	// Veto may be nil.
	Veto Veto

	Risks RiskOptions

	// SkipDueHolds works as in [broker.SiftOptions].
	SkipDueHolds bool
}

// WindowOf returns the Window of [Bounds] for a queue. If its depth is approximate, the result is negative and limits
// nothing: the driver finds the end of the queue.
func WindowOf(d broker.Depth) int {
	if d.Approximate {
		return ^d.Messages
	}
	return d.Messages
}

// actionFunc says what to do with a selected message, or why it is refused.
type actionFunc func(m *broker.Stored) (a broker.Action, refusal string, err error)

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
	p.place.Of, p.place.Also = broker.QueueName(ctx, s, p.place.Of), queueNames(ctx, s, p.place.Also)
	p.matcher = p.Select.compile(time.Now(), p.Select.Exact)
	names, err := p.Select.resolveNames(ctx, s)
	if err != nil {
		return Outcome{}, err
	}
	p.matcher.names = names
	estimated := max(^p.Window, 0)
	estimated = min(cmp.Or(p.scanLimit, estimated), estimated)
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
	if !p.selects(m) {
		return broker.Action{}, nil
	}
	p.Select.reportFound(m)
	if p.hasAmbiguousID(m) {
		// Its position belongs to another message as soon as the first one has left.
		p.refuse(m, queues.AmbiguousID.Refusef("another message has this id, too. Positions change when messages leave: name this one by its new position, which peek shows"))
		return broker.Action{}, nil
	}
	if p.Counted != nil && !p.Counted.take(m) {
		p.mu.Lock()
		p.outcome.Unmatched++
		p.mu.Unlock()
		return broker.Action{}, nil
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
		return broker.Action{}, nil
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
	if p.includeAmbiguous || len(p.Select.IDs) == 0 || m.Capture == nil || slices.Contains(p.Select.IDs, positionRef(m)) {
		return false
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
