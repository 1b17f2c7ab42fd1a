package queues

import "context"

type checkedKey struct{}

// WithOwnCheck tells package triage that its caller checks each message, and knows more facts.
func WithOwnCheck(ctx context.Context) context.Context {
	return context.WithValue(ctx, checkedKey{}, true)
}

// HasOwnCheck reports whether ctx comes from [WithOwnCheck].
func HasOwnCheck(ctx context.Context) bool { return ctx.Value(checkedKey{}) != nil }
