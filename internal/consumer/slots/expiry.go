package slots

// A handler's context must end with context.DeadlineExceeded, also in contexts derived from it. context.WithDeadline
// would cost a timer and several allocations for each message, and could not end sooner once a lower limit is learned.

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

// WithExpiry is [context.WithCancelCause], except that ctx ends with [context.DeadlineExceeded] if the cause is one.
func WithExpiry(parent context.Context) (ctx context.Context, end context.CancelCauseFunc) {
	withCause, cancel := context.WithCancelCause(parent)
	signal, cancelSignal := context.WithCancel(withCause)
	// A context gets its error from its parent, and passes it on to those derived from it.
	ctx, release := context.WithCancel(expiry{withCause, signal})
	return ctx, func(cause error) {
		cancel(cause)
		<-ctx.Done() // another goroutine passes the end on
		cancelSignal()
		release()
	}
}

// expiry replaces the error of its context. Package context bypasses a wrapper that has the same Done channel as the
// context inside, so that channel comes from signal.
type expiry struct {
	context.Context
	signal context.Context
}

func (e expiry) Done() <-chan struct{} { return e.signal.Done() }

func (e expiry) Err() error {
	err := e.signal.Err()
	if err != nil && errors.Is(context.Cause(e.signal), context.DeadlineExceeded) {
		return context.DeadlineExceeded
	}
	return err
}

// AfterFunc saves package context a goroutine that would wait for Done.
func (e expiry) AfterFunc(f func()) (stop func() bool) { return context.AfterFunc(e.signal, f) }

// timeoutError is the cause of a call's timeout. Some libraries, such as net/http, return a context's cause in place of
// its error, so it also passes for [context.DeadlineExceeded].
type timeoutError struct {
	limit   time.Duration
	lowered bool // the broker has left less time than the user's timeout
}

func (e timeoutError) Error() string {
	text := fmt.Sprintf("holdfast: the handler took longer than Policy.Timeout (%v)", e.limit)
	if e.lowered {
		text += ", " + handlercall.ErrTimeoutLowered.Error()
	}
	return text
}

func (e timeoutError) Is(target error) bool {
	return target == context.DeadlineExceeded || (e.lowered && target == handlercall.ErrTimeoutLowered)
}

func (timeoutError) Timeout() bool { return true }
