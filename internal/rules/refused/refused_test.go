package refused

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
)

// sharedDelayQueue is a classic queue of which another server is taking its sample.
type sharedDelayQueue struct{ broker.Sifter }

func (sharedDelayQueue) RetryPlace(string, time.Duration) string { return "retries" }

func (sharedDelayQueue) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	readcost.Supply(ctx, queue, readcost.Fixed{Counting: readcost.NeverCounts})
	return broker.Depth{Messages: 120, Consumers: 1}, nil
}

func TestFind_does_not_guess_beside_another_reader(t *testing.T) {
	found, err := new(Finder).Find(t.Context(), sharedDelayQueue{}, "orders", nil)
	if err == nil || found.Messages != 0 {
		t.Errorf("%+v, %v; want an error and no count", found, err)
	}
}
