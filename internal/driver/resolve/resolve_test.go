package resolve_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
)

// namer spells queues without asking a broker, as Kafka's driver does.
type namer struct{}

func (namer) QueueName(_ context.Context, queue string) string { return strings.ToLower(queue) }

// asker has to ask its broker, as the driver of SQS does.
type asker struct{ err error }

func (a asker) ResolveQueue(_ context.Context, queue string) (string, error) {
	return strings.ReplaceAll(queue, "/", "-"), a.err
}

func TestQueue(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		driver  any
		want    string
		wantErr error
	}{
		"one_spelling":     {driver: struct{}{}, want: "Shop/orders"},
		"no_driver":        {want: "Shop/orders"},
		"without_a_lookup": {driver: namer{}, want: "shop/orders"},
		"with_a_lookup":    {driver: asker{}, want: "Shop-orders"},
		"the_lookup_fails": {driver: asker{broker.ErrUnreachable}, want: "Shop/orders", wantErr: broker.ErrUnreachable},
	} {
		got, err := resolve.Queue(t.Context(), c.driver, "Shop/orders")
		if got != c.want || !errors.Is(err, c.wantErr) {
			t.Errorf("%s: got %q and %v, want %q and %v", name, got, err, c.want, c.wantErr)
		}
	}
}
