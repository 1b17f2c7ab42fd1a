// Package rebind lets a declaration add keys to a stream and a consumer that exist. That is only for the embedded broker:
// anywhere else they have an owner.
package rebind

import "context"

type allowed struct{}

// Allow returns the context for such a declaration.
func Allow(ctx context.Context) context.Context { return context.WithValue(ctx, allowed{}, true) }

// Allowed is for the driver.
func Allowed(ctx context.Context) bool { return ctx.Value(allowed{}) != nil }
