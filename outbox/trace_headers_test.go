package outbox

import (
	"context"
	"maps"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/store"
)

// TestPropagate is not parallel: what it sets holds for the process.
func TestPropagate(t *testing.T) {
	type key struct{}
	Propagate(func(ctx context.Context, headers map[string]string) {
		if trace, ok := ctx.Value(key{}).(string); ok {
			headers["traceparent"] = trace
		}
	})
	t.Cleanup(func() { Propagate(nil) })
	for name, c := range map[string]struct {
		trace     string
		own, want map[string]string
	}{
		"the trace of the context":        {"t1", map[string]string{"tenant": "acme"}, map[string]string{"tenant": "acme", "traceparent": "t1"}},
		"no trace":                        {"", map[string]string{"tenant": "acme"}, map[string]string{"tenant": "acme"}},
		"the caller has said another one": {"t1", map[string]string{"traceparent": "t0"}, map[string]string{"traceparent": "t0"}},
		"one that does not fit":           {strings.Repeat("x", maxHeaders+1), nil, nil},
		"one that is no text":             {"\x00", nil, nil},
	} {
		t.Run(name, func(t *testing.T) {
			ctx := t.Context()
			if c.trace != "" {
				ctx = context.WithValue(ctx, key{}, c.trace)
			}
			before := maps.Clone(c.own)
			tx := &recordingTx{}
			if err := Add(ctx, tx, Message{Key: "k", Headers: c.own}); err != nil {
				t.Fatal(err)
			}
			if got := tx.entries[0].Headers; !maps.Equal(got, c.want) {
				t.Errorf("headers %.99v, want %v", got, c.want)
			}
			if !maps.Equal(c.own, before) {
				t.Errorf("the caller's own headers were changed: %v", c.own)
			}
		})
	}
}

type recordingTx struct{ entries []store.Entry }

func (w *recordingTx) AddOutbox(_ context.Context, entries []store.Entry) error {
	w.entries = entries
	return nil
}
