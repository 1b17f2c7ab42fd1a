// Package tracing has the process's way to write a trace into headers, so that the outbox and a producer need no tracer.
package tracing

import (
	"context"
	"sync/atomic"
)

var injector atomic.Pointer[func(context.Context, map[string]string)]

// SetInjector replaces that way. nil removes it.
func SetInjector(inject func(ctx context.Context, headers map[string]string)) {
	if inject == nil {
		injector.Store(nil)
		return
	}
	injector.Store(&inject)
}

// Headers returns the trace headers of ctx. There may be none.
func Headers(ctx context.Context) map[string]string {
	inject := injector.Load()
	if inject == nil {
		return nil
	}
	headers := map[string]string{}
	(*inject)(ctx, headers)
	return headers
}
