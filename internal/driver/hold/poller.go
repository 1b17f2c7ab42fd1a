// Package hold returns held messages to their source, on brokers that can neither delay a message for long nor peek at it.
// A [Poller] receives from the hold queue, hides the messages that are not due, and copies and then deletes the others.
package hold

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

const (
	// RecallPause is how long a poller leaves the queue to an operator after a recall.
	RecallPause = 4 * time.Second

	maxForeign    = 100 // messages that one poll skips in search of ours
	maxLingering  = 16  // batches
	resolution    = 100 * time.Millisecond
	visibilityLag = 200 * time.Millisecond // until a message is sure to have reappeared
	retryPause    = time.Second
)

// Message is a leased message of a hold queue, which its driver knows as M.
type Message[M any] struct {
	Raw     M
	Receipt string
	Left    time.Duration // until it is due, by the broker's clock
	Foreign bool          // Holdfast did not write it
	Recall  bool          // it asks every poller to release what it has hidden
}

// Queue is a hold queue. Its methods may be called concurrently, and bound their own calls.
type Queue[M any] interface {
	// Receive waits for messages, and says when their leases end.
	Receive(ctx context.Context) (list []Message[M], until time.Time, err error)

	// Hide sets leases by receipt, in whole seconds. 0 releases. If that fails, the lease ends by itself.
	Hide(leases map[string]time.Duration)

	// Return copies messages to the source. It returns the receipts of those whose copies are confirmed and routed, and
	// one error for the rest. It begins no copy after until.
	Return(due []Message[M], until time.Time) (copied []string, err error)

	// Delete takes the result of one Return at most, and has a result for each receipt.
	Delete(receipts []string) []error
}

// Config says how a [Poller] shares its queue with operators.
type Config struct {
	Name string
	Warn func(text string)

	// Idle is the time between polls while nothing is known to be due. ForeignIdle replaces it after a poll that found
	// only somebody else's messages.
	Idle, ForeignIdle time.Duration

	// MaxHide is the longest that a message is hidden at once. With 0, it is released when the poll ends.
	MaxHide time.Duration

	// HeadStart is how long a message that reappears early is left to an operator's scan.
	HeadStart time.Duration

	// Linger lets a message that is due so soon wait in memory. It may then overtake others.
	Linger time.Duration

	// Recalls says that operators send recalls, and do not wait for hidden messages. The end of a poller is a recall too.
	Recalls bool
}

// Poller returns the messages of one queue when they are due.
type Poller[M any] struct {
	queue  Queue[M]
	config Config
	began  time.Time
	wake   chan struct{}

	hidden      map[string]time.Time // by receipt, until when; only Run uses it
	lingering   chan struct{}        // a semaphore
	goroutines  sync.WaitGroup
	warnForeign sync.Once

	mu        sync.Mutex
	polls     map[time.Duration]bool // extra ones, counted from began
	undeleted [][]string             // batches of receipts whose messages have copies
	warned    bool                   // since the last message that went back
}

// NewPoller returns a poller that does nothing until Run.
func NewPoller[M any](q Queue[M], c Config) *Poller[M] {
	return &Poller[M]{
		queue: q, config: c, began: time.Now(), wake: make(chan struct{}, 1),
		hidden: map[string]time.Time{}, lingering: make(chan struct{}, maxLingering), polls: map[time.Duration]bool{},
	}
}

// PollIn schedules a poll for a message that is due after d.
func (p *Poller[M]) PollIn(d time.Duration) {
	p.mu.Lock()
	p.polls[(time.Since(p.began) + d + resolution - 1).Truncate(resolution)] = true
	p.mu.Unlock()
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// Run polls until done is closed.
func (p *Poller[M]) Run(done <-chan struct{}) {
	ctx, cancel := context.WithCancel(context.Background())
	p.goroutines.Go(func() { <-done; cancel() })
	for idle := time.Now(); ctx.Err() == nil; {
		select {
		case <-time.After(p.untilNextPoll(idle)):
			pause := p.poll(ctx)
			idle = time.Now().Add(pause)
		case <-p.wake:
		case <-ctx.Done():
		}
	}
	p.releaseHidden()
	p.goroutines.Wait()
}

func (p *Poller[M]) untilNextPoll(idle time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	next := idle.Sub(p.began)
	for at := range p.polls {
		next = min(next, at)
	}
	return next - time.Since(p.began)
}

// forgetPast drops the polls that the next receive covers, and the messages that have reappeared.
func (p *Poller[M]) forgetPast() {
	now := time.Now()
	maps.DeleteFunc(p.hidden, func(_ string, until time.Time) bool { return !until.After(now) })
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.polls, func(at time.Duration, _ bool) bool { return at <= now.Sub(p.began) })
}

// poll receives until an answer is empty, and returns the time until the next poll.
func (p *Poller[M]) poll(ctx context.Context) time.Duration {
	skipped := map[string]time.Duration{} // leased until the end, or they would come round again
	ours, foreign := 0, 0
	defer func() {
		p.queue.Hide(skipped)
		if foreign > 0 {
			p.warnForeign.Do(func() {
				p.config.Warn(p.config.Name + " has messages that Holdfast did not hold, and they stay there. If it is somebody else's queue, " +
					"give this consumer another namespace: that queue's consumers would take its held messages")
			})
		}
	}()
	for first := (time.Time{}); foreign < maxForeign && ctx.Err() == nil && (len(skipped) == 0 || time.Now().Before(first)); {
		list, until, err := p.receive(ctx)
		if len(skipped) == 0 {
			first = until
		}
		own := skipForeign(list, skipped)
		ours = ours + len(own)
		foreign = foreign + len(list) - len(own)
		if err = errors.Join(err, p.handle(ctx, own, until, skipped)); err != nil {
			return max(p.config.Idle, retryPause)
		}
		if len(list) == 0 {
			break
		}
	}
	if ours == 0 && foreign > 0 {
		return p.config.ForeignIdle
	}
	return p.config.Idle
}

// receive first repeats the deletions that failed. While they keep failing, each poll would copy their messages once more.
func (p *Poller[M]) receive(ctx context.Context) (list []Message[M], until time.Time, err error) {
	p.forgetPast()
	p.mu.Lock()
	batches := p.undeleted
	p.undeleted = nil
	p.mu.Unlock()
	for _, receipts := range batches {
		err = errors.Join(err, p.remove(ctx, receipts, time.Time{}))
	}
	if err == nil {
		list, until, err = p.queue.Receive(ctx)
	}
	if errors.Is(err, broker.ErrPermission) || errors.Is(err, broker.ErrRefused) { // the session notices other faults
		p.report(ctx, err)
	}
	return list, until, err
}

func skipForeign[M any](list []Message[M], skipped map[string]time.Duration) (own []Message[M]) {
	for _, m := range list {
		if m.Foreign {
			skipped[m.Receipt] = 0
		} else {
			own = append(own, m)
		}
	}
	return own
}

// handle hides, returns or skips each message.
func (p *Poller[M]) handle(ctx context.Context, list []Message[M], until time.Time, skipped map[string]time.Duration) error {
	var due, soon []Message[M]
	leases, recalled := map[string]time.Duration{}, slices.ContainsFunc(list, func(m Message[M]) bool { return m.Recall })
	for _, m := range list {
		switch {
		case m.Recall, recalled && m.Left > 0:
			leases[m.Receipt] = 0
		case m.Left <= 0:
			due = append(due, m)
		case m.Left <= p.config.Linger && len(p.lingering) < maxLingering:
			soon = append(soon, m)
		case p.config.MaxHide == 0:
			skipped[m.Receipt] = 0
			p.PollIn(m.Left)
		default:
			leases[m.Receipt] = p.postpone(m)
		}
	}
	p.queue.Hide(leases)
	p.linger(ctx, soon, until)
	err := p.returnDue(ctx, due, until)
	if recalled {
		p.releaseHidden()
		wait.Sleep(ctx, RecallPause)
	}
	return err
}

// postpone schedules a poll for m, and says how long to hide it. The head start of a scan makes no message late.
func (p *Poller[M]) postpone(m Message[M]) time.Duration {
	hide := (min(m.Left, p.config.MaxHide) + time.Second - 1).Truncate(time.Second)
	p.PollIn(max(hide+visibilityLag, min(hide+p.config.HeadStart, m.Left)))
	if p.config.Recalls {
		p.hidden[m.Receipt] = time.Now().Add(hide)
	}
	return hide
}

func (p *Poller[M]) releaseHidden() {
	p.forgetPast()
	leases := make(map[string]time.Duration, len(p.hidden))
	for receipt := range p.hidden {
		leases[receipt] = 0
	}
	clear(p.hidden)
	p.queue.Hide(leases)
}

// linger returns the messages when the last of them is due.
func (p *Poller[M]) linger(ctx context.Context, list []Message[M], until time.Time) {
	if len(list) == 0 {
		return
	}
	left, release := time.Duration(0), map[string]time.Duration{}
	for _, m := range list {
		left = max(left, m.Left)
		release[m.Receipt] = 0
	}
	p.lingering <- struct{}{}
	p.goroutines.Go(func() {
		defer func() { <-p.lingering }()
		if wait.Sleep(ctx, left) {
			_ = p.returnDue(ctx, list, until) // it has warned
		} else {
			p.queue.Hide(release)
		}
	})
}

// returnDue copies and then deletes. A message without a copy comes again when its lease ends.
func (p *Poller[M]) returnDue(ctx context.Context, list []Message[M], until time.Time) error {
	if len(list) == 0 || !time.Now().Before(until) {
		return nil
	}
	copied, err := p.queue.Return(list, until)
	undeleted := p.remove(ctx, copied, until)
	p.report(ctx, errors.Join(err, undeleted))
	return undeleted
}

// remove deletes originals, and retries while their leases last. It keeps those that can still be deleted for the next poll.
func (p *Poller[M]) remove(ctx context.Context, receipts []string, until time.Time) (why error) {
	for try := 0; len(receipts) > 0; try++ {
		pause := wait.Backoff(try, resolution, retryPause)
		var again []string
		for i, err := range p.queue.Delete(receipts) {
			if errors.Is(err, broker.ErrPermission) || errors.Is(err, broker.ErrUnreachable) {
				again = append(again, receipts[i])
				why = err
			}
		}
		receipts = again
		if len(again) > 0 && (broker.Permanent(why) || time.Until(until) <= pause || !wait.Sleep(ctx, pause)) {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.undeleted = append(p.undeleted, again)
			return why
		}
	}
	return nil
}

// report warns once each time that the queue stops working: nothing else shows it.
func (p *Poller[M]) report(ctx context.Context, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil && !p.warned && ctx.Err() == nil {
		p.config.Warn("held messages do not come back from " + p.config.Name + ": " + err.Error())
	}
	p.warned = err != nil
}
