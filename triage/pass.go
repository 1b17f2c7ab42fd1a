package triage

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// Outcome counts what a verb has done. The counts are right even if the verb returned
// an error: then they say how far it got.
type Outcome struct {
	// Total is how many messages the verb had to examine. Later arrivals do not count.
	Total int `json:"total"`

	// Moved is how many messages were replayed, resumed, removed or answered.
	Moved int `json:"moved"`

	// Refused is how many selected messages must not be moved. The verb's Refused
	// function was called for each.
	Refused int `json:"refused"`

	// Failed is how many messages stay because their copy did not arrive. The verb's
	// Failed function was called for each.
	Failed int `json:"failed"`

	// Unmatched messages are not in the selection. Elsewhere counts those that belong
	// to other queues, and Unknown those whose queue is not known.
	Unmatched int `json:"unmatched"`
	Elsewhere int `json:"elsewhere"`
	Unknown   int `json:"unknown"`

	// Gone is how many of Total were no longer there. Somebody else took them after
	// they were counted, or the broker had not yet returned messages that somebody was
	// looking at.
	Gone int `json:"gone"`

	// MoreParts is how much the queue's depth exceeds Total, because large messages
	// were parked in several parts.
	MoreParts int `json:"more_parts,omitempty"`
}

// Add adds the counts from another place.
func (o *Outcome) Add(in Outcome) {
	o.Total += in.Total
	o.Moved += in.Moved
	o.Refused += in.Refused
	o.Failed += in.Failed
	o.Unmatched += in.Unmatched
	o.Elsewhere += in.Elsewhere
	o.Unknown += in.Unknown
	o.Gone += in.Gone
	o.MoreParts += in.MoreParts
}

// Left returns how many of Total were not examined, because the verb ended early.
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

// Bounds are the settings that all moving verbs share.
type Bounds struct {
	// Select selects the messages.
	Select Selection

	// Limit is the most messages to move; 0 means no limit.
	Limit int

	// Counted, if set, limits the verb to messages that were counted before.
	Counted Counted

	// Window is how many messages were waiting when they were counted, so that the verb
	// leaves later ones alone. 0 means that the verb counts them itself.
	Window int

	// Rate is the most messages to move in a second; 0 means no limit.
	Rate float64

	// Moved is called with the counts so far, Refused for each refusal, and Failed for
	// each message whose copy has failed. They may be nil and must not block.
	Moved   func(Outcome)
	Refused func(Refusal)
	Failed  func(*broker.Stored, error)
}

// act says what to do with a picked message, or why it is refused.
type act func(m *broker.Stored) (a broker.Action, refusal string, err error)

// pass is one sift of one place. Its counts come from two sides: the sifter knows what was moved, and pick knows why the
// rest was not.
type pass struct {
	Bounds
	place Place
	look  int  // how many messages to look at, from the head; 0 is no limit
	all   bool // an id picks every message that has it
	act   act
	pace  *pacer
	now   time.Time

	seen    int
	asked   int      // messages that act chose to move
	stopped bool     // the pick ended the sift
	named   contents // the messages that were picked by an id

	mu      sync.Mutex
	outcome Outcome
}

func newPass(place Place, b Bounds, a act) *pass {
	return &pass{Bounds: b, place: place, act: a, pace: newPacer(b.Rate), now: time.Now(), named: contents{}}
}

func (p *pass) run(ctx context.Context, s broker.Sifter) (Outcome, error) {
	if err := p.Select.Validate(); err != nil {
		return Outcome{}, err
	}
	if p.Window == 0 {
		depth, err := s.Depth(ctx, p.place.Queue)
		if err != nil {
			return Outcome{}, err
		}
		p.Window = depth.Messages
	}
	if p.Window == 0 {
		return Outcome{}, nil
	}
	if p.look == 0 || p.look > p.Window {
		p.look = p.Window
	}
	p.outcome.Total = p.look
	done, err := s.Sift(ctx, p.place.Queue, broker.SiftOptions{Limit: p.look, Settled: p.settled, Failed: p.Failed, Paced: p.Rate > 0}, p.pick)
	p.settled(done)
	if err == nil && !p.stopped {
		p.outcome.Gone = max(p.outcome.Total-done.Seen, 0)
	}
	return p.outcome, err
}

func (p *pass) pick(ctx context.Context, m *broker.Stored) (broker.Action, error) {
	p.countOnce(m)
	if p.Limit > 0 && p.asked >= p.Limit {
		p.stopped = true
		return broker.Action{Verb: broker.VerbStop}, nil
	}
	if !p.meant(m) {
		return broker.Action{}, nil
	}
	p.Select.found(m)
	if p.doubtful(m) {
		// Its present place is another message's as soon as the first one has left.
		p.refuse(m, "another message has this id, too. Places change when messages leave: name this one by its new place, which peek shows")
		return broker.Action{}, nil
	}
	if p.Counted != nil && !p.Counted.take(m) {
		p.mu.Lock()
		p.outcome.Unmatched++
		p.mu.Unlock()
		return broker.Action{}, nil
	}
	// A stop must come before act, which may write or publish the message. After that it would be in both places.
	if err := p.pace.wait(ctx); err != nil {
		p.stopped = true
		return broker.Action{Verb: broker.VerbStop}, err
	}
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
	p.pace.moved()
	p.asked++
	return a, nil
}

// countOnce corrects the total, which has counted each part of m. Some of them may lie beyond it.
func (p *pass) countOnce(m *broker.Stored) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.seen++
	p.outcome.MoreParts += m.MoreParts
	p.outcome.Total = max(p.outcome.Total-m.MoreParts, p.seen)
}

// doubtful reports whether m was picked by an id that an earlier message has, too.
func (p *pass) doubtful(m *broker.Stored) bool {
	if p.all || len(p.Select.IDs) == 0 || m.Capture == nil || slices.Contains(p.Select.IDs, placeOf(m)) {
		return false
	}
	if p.named.has(m) {
		return !p.named.same(m)
	}
	p.named.add(m)
	return false
}

// meant reports whether the verb applies to m. If not, it counts the reason.
func (p *pass) meant(m *broker.Stored) bool {
	meant, unknown := p.place.has(m)
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case unknown:
		p.outcome.Unknown++
	case !meant:
		p.outcome.Elsewhere++
	case !p.Select.Match(m, p.now):
		p.outcome.Unmatched++
	default:
		return true
	}
	return false
}

func (p *pass) refuse(m *broker.Stored, why string) {
	p.mu.Lock()
	p.outcome.Refused++
	p.mu.Unlock()
	if p.Refused != nil {
		p.Refused(Refusal{Message: m, Why: why})
	}
}

// settled is called by the sifter, from any goroutine.
func (p *pass) settled(s broker.Sifted) {
	p.mu.Lock()
	p.outcome.Moved, p.outcome.Failed = moved(s), s.Failed
	now := p.outcome
	p.mu.Unlock()
	if p.Moved != nil {
		p.Moved(now)
	}
}

func moved(s broker.Sifted) int { return s.Copied + s.Dropped + s.Replied }

// pacer spaces out the moves of a verb evenly, so that even a long run has no bursts.
type pacer struct {
	every time.Duration
	next  time.Time

	began, first bool // a move was made; the first one has only just ended
}

func newPacer(perSecond float64) *pacer {
	if perSecond <= 0 {
		return &pacer{}
	}
	return &pacer{every: time.Duration(float64(time.Second) / perSecond)}
}

// moved uses up the turn that wait has waited for.
func (p *pacer) moved() { p.next, p.first, p.began = p.next.Add(p.every), !p.began, true }

// wait returns when the next move may begin.
func (p *pacer) wait(ctx context.Context) error {
	now := time.Now()
	if p.first { // it may have spent its turn on connecting
		p.next, p.first = now.Add(p.every), false
	}
	pause := p.next.Sub(now)
	if pause <= 0 {
		// No catching up: a stall would be followed by a burst.
		p.next = now
		return ctx.Err()
	}
	t := time.NewTimer(pause)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
