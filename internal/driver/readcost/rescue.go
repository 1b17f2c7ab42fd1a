package readcost

import (
	"context"
	"iter"

	"github.com/holdfast-mq/holdfast/broker"
)

// Rescue saves messages that a read has made the broker drop, and that the driver cannot put back. It returns the path of
// an export.
type Rescue func(messages iter.Seq2[*broker.Stored, error]) (path string, err error)

type rescueKey struct{}

// WithRescue returns the context in which to open a driver that uses r.
func WithRescue(ctx context.Context, r Rescue) context.Context {
	return context.WithValue(ctx, rescueKey{}, r)
}

// RescueOf returns nil if there is none.
func RescueOf(ctx context.Context) Rescue {
	r, _ := ctx.Value(rescueKey{}).(Rescue)
	return r
}
