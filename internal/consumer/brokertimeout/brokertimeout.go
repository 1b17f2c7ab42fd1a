// Package brokertimeout tells handlers that time their own calls how long the broker lets them keep a message.
package brokertimeout

import (
	"context"
	"errors"
	"time"
)

// ErrLowered is part of the error of a timeout that was shorter than its setting.
var ErrLowered = errors.New("lowered to fit the broker's consumer timeout")

type key struct{}

// With returns a context that carries the limit for one attempt. limit returns 0 while none is known.
func With(ctx context.Context, limit func() time.Duration) context.Context {
	return context.WithValue(ctx, key{}, limit)
}

// ForBatchCall lowers the timeout of a call until three fit into an attempt: the batch, its slow message alone, and the others.
func ForBatchCall(ctx context.Context, timeout time.Duration) time.Duration {
	if limit, ok := ctx.Value(key{}).(func() time.Duration); ok && limit() > 0 {
		return min(timeout, limit()/3)
	}
	return timeout
}
