package consumecmd

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast"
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

// start calls stop once all of c were attached, worked on nothing and told nothing for
// as long as it takes. In an outage it waits: that ends by itself, and the brake may
// not. It ends with ctx.
func (w *idleWatcher) start(ctx context.Context, c consumers, stop func()) {
	if w.after <= 0 {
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
				if !c.any(func(h holdfast.Health) bool { return !h.Ready() && h.Braked == "" || h.Books.InFlight > 0 }) {
					stop()
					return
				}
			}
			quiet.Reset(w.after)
		}
	}()
}
