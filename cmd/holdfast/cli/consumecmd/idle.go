package consumecmd

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
)

// idleWatcher implements --until-idle: it stops the consumers once nothing has happened for a while.
type idleWatcher struct {
	after time.Duration // how long the consumers must be idle before they are stopped; 0 means never
	event chan struct{} // has an entry if an event has come since the timer was reset
}

func newIdleWatcher(after time.Duration) *idleWatcher {
	return &idleWatcher{after: after, event: make(chan struct{}, 1)}
}

// Observe takes note that something happened. It never blocks.
func (w *idleWatcher) Observe(holdfast.Event) {
	select {
	case w.event <- struct{}{}:
	default:
	}
}

// start watches in the background until ctx ends. It calls stop once there was no event for w.after, and no consumer
// has work ahead.
func (w *idleWatcher) start(ctx context.Context, c consumers, stop func()) {
	if w.after <= 0 || len(c.list) == 0 {
		return
	}
	go func() {
		quiet := time.NewTimer(w.after)
		defer quiet.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-w.event:
			case <-quiet.C:
				if !c.any(hasWorkAhead) {
					stop()
					return
				}
			}
			quiet.Reset(w.after)
		}
	}()
}

// hasWorkAhead reports whether a quiet consumer is still worth waiting for. An outage or a lost connection ends by
// itself. The brake, which pauses the consumer when most messages fail, may never release it, so that counts as idle.
func hasWorkAhead(h holdfast.Health) bool {
	willRecover := !h.Ready() && h.Braked == ""
	isPaused := h.Condition == string(condition.Paused) // as by an operator
	return willRecover || isPaused || h.Books.InFlight > 0
}
