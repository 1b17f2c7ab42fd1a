package consumecmd

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
)

// idleWatcher stops consumers once nothing happened for a while. The zero
// duration never stops it.
type idleWatcher struct {
	after time.Duration
	event chan struct{}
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

// start calls stop once all consumers were attached, without work and without events for w.after. It
// waits out an outage, which ends by itself, but not the brake, which may not. It ends with ctx.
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

func hasWorkAhead(h holdfast.Health) bool {
	return !h.Ready() && h.Braked == "" || h.Books.InFlight > 0 || h.Condition == string(condition.Paused)
}
