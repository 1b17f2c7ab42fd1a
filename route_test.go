package holdfast_test

import (
	"context"
	"errors"
	"testing"

	"github.com/holdfast-mq/holdfast"
)

func TestRoute_uses_the_key_only_for_a_message_without_a_type_or_a_handler(t *testing.T) {
	errPlaced, errCancelled, errUntyped := errors.New("placed"), errors.New("cancelled"), errors.New("untyped")
	returning := func(err error) holdfast.Handler { return func(context.Context, *holdfast.Message) error { return err } }
	for _, c := range []struct {
		kind, key string
		untyped   holdfast.Handler
		want      error
	}{
		{"", "placed", nil, errPlaced},
		{"", "placed", returning(errUntyped), errUntyped},
		{"cancelled", "placed", nil, errCancelled},
		{"placed.v2", "placed", nil, holdfast.ErrUnknownType},
		{"", "paid", nil, holdfast.ErrUnknownType},
	} {
		route := holdfast.Route(holdfast.ByType, map[string]holdfast.Handler{"placed": returning(errPlaced), "cancelled": returning(errCancelled), "": c.untyped})
		if err := route(t.Context(), &holdfast.Message{Type: c.kind, Origin: holdfast.Origin{Key: c.key}}); !errors.Is(err, c.want) {
			t.Errorf("type %q, key %q: got %v, want %v", c.kind, c.key, err, c.want)
		}
	}
}
