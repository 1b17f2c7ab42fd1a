package holdfast

import (
	"context"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

const (
	// outageProbeWait is the longest pause between two probes of an outage: a consumer
	// works again within two seconds of its end.
	outageProbeWait = time.Second

	// maxProbes is how many probes may be unanswered at once. Probes sent while the network dropped packets stay unanswered
	// after it recovers.
	maxProbes = 10
)

// outageState records that a dependency is down. The consumer takes no messages meanwhile, across sessions.
type outageState struct {
	mu    sync.Mutex
	ready func(context.Context) error // nil while there is no outage
	text  string
	since time.Time
	ended bool // an outage has ended
}

// begin records an outage and reports whether it is a new one.
func (o *outageState) begin(ready func(context.Context) error, err error) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ready != nil {
		return false
	}
	o.ready = ready
	o.since = time.Now()
	o.text, _ = errorTexts(err)
	return true
}

// end returns how long it lasted, or 0 if another session has ended it.
func (o *outageState) end() (lasted time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ready != nil {
		lasted = time.Since(o.since)
	}
	o.ready = nil
	o.text = ""
	o.since = time.Time{}
	o.ended = true
	return lasted
}

// active returns the probe that says when it is over, or nil while there is no outage.
func (o *outageState) active() func(context.Context) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.ready
}

func (o *outageState) state() (text string, since time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text, o.since
}

// startedInOutage reports whether this process has never seen the dependency work. Its outage is then that of the process before.
func (c *Consumer) startedInOutage() bool {
	c.outage.mu.Lock()
	defer c.outage.mu.Unlock()
	return !c.outage.ended && c.counts.snapshot().Done == 0
}

// confirmOutage probes a dependency that the handler reports as down, and begins an outage if it is. If the
// dependency answers, it returns false: the message failed for a reason of its own.
func (c *Consumer) confirmOutage(cause error, ready func(context.Context) error) bool {
	if c.outage.active() != nil {
		return true
	}
	if dependencyIsUp(c.handlerCtx, ready) {
		return false
	}
	c.beginOutage(cause, ready)
	return true
}

func (c *Consumer) beginOutage(cause error, ready func(context.Context) error) {
	if c.outage.begin(ready, cause) {
		c.emit(Event{Kind: EventOutage, Err: cause, Text: "a dependency is down: the consumer takes no messages until it answers"})
		c.wakeDispatcher()
	}
}

// isOutage reports whether a dependency is down, or seems to be.
func (r handlerResult) isOutage() bool { return r.kind == kindAwait || r.hint == handlercall.Outage }

func dependencyIsUp(ctx context.Context, ready func(context.Context) error) bool {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	answer := make(chan bool, 1)
	go probeDependency(ctx, ready, answer)
	select {
	case up := <-answer:
		return up
	case <-ctx.Done():
		return false
	}
}

// probeDependency sends whether ready succeeded. If ready panics or ends its goroutine, that proves nothing, and the dependency
// counts as up.
func probeDependency(ctx context.Context, ready func(context.Context) error, answer chan<- bool) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	up := true
	defer func() {
		_ = recover()
		answer <- up
	}()
	up = ready(ctx) == nil
}

// awaitOutageEnd returns once the outage is over.
func (d *dispatcher) awaitOutageEnd(ctx context.Context, ready func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers, open := make(chan bool, maxProbes), 0
	keepAlive, stop := d.queueExpiryTicker()
	defer stop()
	for n := 0; ; n++ {
		select {
		case up := <-answers:
			if up {
				if lasted := d.consumer.outage.end(); lasted > 0 {
					d.consumer.emit(Event{Kind: EventOutageOver, Duration: lasted, Text: "the dependency is back: the consumer continues"})
				}
				return nil
			}
			open--
		case <-time.After(wait.Backoff(n, initialBackoff, outageProbeWait)):
			if open < maxProbes {
				open++
				go probeDependency(ctx, ready, answers)
			}
		case <-keepAlive:
			if err := d.keepQueueAlive(ctx); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
