package engine_test

import (
	"context"
	"testing"

	"github.com/holdfast-mq/holdfast"
)

func TestRoute_parks_unknown_types(t *testing.T) {
	handle := holdfast.Route(holdfast.ByHeader("kind"), map[string]holdfast.Handler{
		"paid": func(context.Context, *holdfast.Message) error { return nil },
		"7":    func(context.Context, *holdfast.Message) error { return holdfast.Hold(context.DeadlineExceeded) },
	})
	for want, kinds := range map[holdfast.EventKind][]any{
		holdfast.EventDone: {"paid", []byte("paid")}, holdfast.EventHeld: {int32(7)}, holdfast.EventParked: {"Paid", nil, []any{}},
	} {
		for _, kind := range kinds {
			err := handle(t.Context(), &holdfast.Message{Headers: map[string]any{"kind": kind}})
			if got := (holdfast.Policy{}).Outcome(err, 1).Kind; got != want {
				t.Errorf("%v is %s, want %s", kind, got, want)
			}
		}
	}
}
