// Package ownqueue tells a driver that a consumer declares its queue with Holdfast's own settings, so that other clients
// are unlikely to read it. The fact travels in the context of the session's opening. The driver cannot take it from a
// call of Declare, which a producer makes too.
package ownqueue

import "context"

type key struct{}

// With returns a context that says whether the queue is the consumer's own.
func With(ctx context.Context, own bool) context.Context {
	return context.WithValue(ctx, key{}, own)
}

// Is reports whether ctx says that the queue is the consumer's own.
func Is(ctx context.Context) bool {
	own, _ := ctx.Value(key{}).(bool)
	return own
}
