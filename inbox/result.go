package inbox

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/store"
)

// Outcome says what happened to one delivery. The set is closed.
type Outcome string

// The outcomes.
const (
	// Applied: fn ran, and the message is recorded as handled.
	Applied Outcome = "applied"

	// Duplicate: the message was handled before. fn did not run.
	Duplicate Outcome = "duplicate"

	// Aside: fn ran and set the message aside ([SetAside]). The message is not recorded
	// as handled, so it runs again when it is given back to work.
	Aside Outcome = "aside"

	// Overlapped: fn ran, and at the same time it ran in another process. Only [After]
	// returns it.
	Overlapped Outcome = "overlapped"
)

// Result is the outcome of one delivery, with any earlier record of the message.
type Result struct {
	Outcome Outcome

	// Earlier is the record of the first handling, for Duplicate and Overlapped. Its
	// Replay says which replay brought the message then, if any.
	Earlier store.Handled
}

// activeCall is one run of fn, or of a Batch's Each or All. Its context carries it.
type activeCall struct {
	aside atomic.Bool
	outer *activeCall // the run in which this one is nested
}

type callKey struct{}

// activeCalls are the runs of this process by message: fn may have set the message aside with a context other than its own.
var activeCalls sync.Map // of reservation to *call

// beginCall is called before fn runs, and end after it.
func beginCall(ctx context.Context, messages ...reservation) (inner context.Context, c *activeCall, end func()) {
	c = &activeCall{}
	c.outer, _ = ctx.Value(callKey{}).(*activeCall)
	for _, r := range messages {
		activeCalls.Store(r, c)
	}
	return context.WithValue(ctx, callKey{}, c), c, func() {
		for _, r := range messages {
			activeCalls.CompareAndDelete(r, c)
		}
	}
}

// flagSetAside flags the run of fn that sets a message aside, and all runs around it: any record would stop the replay.
func flagSetAside(ctx context.Context, r reservation) {
	c := ctx.Value(callKey{})
	if c == nil {
		c, _ = activeCalls.Load(r)
	}
	for c, _ := c.(*activeCall); c != nil; c = c.outer {
		c.aside.Store(true)
	}
}
