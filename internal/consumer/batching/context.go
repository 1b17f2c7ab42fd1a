package batching

import "context"

type (
	aloneKey struct{}
	hurryKey struct{}
)

// Alone returns the context of a call that must get a batch of its own.
func Alone(ctx context.Context) context.Context { return context.WithValue(ctx, aloneKey{}, true) }

// IsAlone reports whether ctx comes from [Alone].
func IsAlone(ctx context.Context) bool { return ctx.Value(aloneKey{}) != nil }

// WithHurry returns a context for calls whose batch stops waiting for more as soon as hurry returns true.
func WithHurry(ctx context.Context, hurry func() bool) context.Context {
	return context.WithValue(ctx, hurryKey{}, hurry)
}

func mustHurry(ctx context.Context) bool {
	hurry, ok := ctx.Value(hurryKey{}).(func() bool)
	return ok && hurry()
}
