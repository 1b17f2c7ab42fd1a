package sift

import "context"

type skipDueHoldsKey struct{}

// WithoutDueHolds returns the context for a scan that must pass over the held messages which a consumer is about to return.
// It matters where a scan hides nothing from consumers: both would return the message.
func WithoutDueHolds(ctx context.Context) context.Context {
	return context.WithValue(ctx, skipDueHoldsKey{}, true)
}

// SkipsDueHolds reports whether ctx comes from [WithoutDueHolds].
func SkipsDueHolds(ctx context.Context) bool { return ctx.Value(skipDueHoldsKey{}) != nil }
