package sift

import "context"

type nativeKey struct{}

// WithNative returns a context in which a scan fills [broker.Stored].Native as a drain does, so that a courier can send
// its messages. Other scans save that work.
func WithNative(ctx context.Context) context.Context {
	return context.WithValue(ctx, nativeKey{}, true)
}

// WantsNative reports whether ctx is from [WithNative].
func WantsNative(ctx context.Context) bool { return ctx.Value(nativeKey{}) != nil }
