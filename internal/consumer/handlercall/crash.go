package handlercall

import (
	"context"
	"errors"
)

// ErrNotStarted puts a message back with all its counts. A handler returns it unwrapped, and only while its consumer stops or its calls hang.
// The module contrib/hfwatermill uses it with later versions of this one, so it must not move.
var ErrNotStarted = errors.New("the service did not get the message")

type nearCrashLimitKey struct{}

// AsNearCrashLimit marks the call of a message that two more crashes would park.
func AsNearCrashLimit(ctx context.Context) context.Context {
	return context.WithValue(ctx, nearCrashLimitKey{}, true)
}

// IsNearCrashLimit reports whether ctx comes from AsNearCrashLimit.
func IsNearCrashLimit(ctx context.Context) bool { return ctx.Value(nearCrashLimitKey{}) != nil }
