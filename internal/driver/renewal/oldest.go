package renewal

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

const (
	// A reading waits firstWait for its first messages, in up to firstTries receives.
	firstWait  = 3 * time.Second
	firstTries = 3

	// nextWait is how long it waits for more. It then gives all back, sooner than any scan takes a queue for empty.
	nextWait = time.Second

	// maxRead is how many messages it reads at most. Both brokers tend to deliver the old ones first.
	maxRead = 10_000
)

// OldestSent reads a queue until it is quiet or ctx ends, and returns when its oldest message was sent or last renewed.
// The result is zero if no message came. Of c, it uses Lease, MaxBatch and Parallel.
func OldestSent[M any](ctx context.Context, q sift.LeaseQueue[M], c sift.ScanConfig) (oldest time.Time, err error) {
	leases := sift.NewLeases(q, c.Lease, c.MaxBatch)
	defer leases.Close(nil)
	var mu sync.Mutex
	read := 0
	// receive reports whether it is worth asking again.
	receive := func(wait time.Duration) (hasMore bool) {
		// A receive that is cut off may hide messages that nobody can release.
		list, failed := leases.Fetch(context.WithoutCancel(ctx), broker.Batch{Messages: c.MaxBatch, Wait: wait}, false)
		mu.Lock()
		defer mu.Unlock()
		for _, m := range list {
			if oldest.IsZero() || m.Sent.Before(oldest) {
				oldest = m.Sent
			}
		}
		read += len(list)
		err = cmp.Or(err, failed)
		return len(list) > 0 && read < maxRead && err == nil
	}
	hasMore := false
	for tries, end := 0, time.Now().Add(firstWait); read == 0 && err == nil && tries < firstTries && time.Until(end) > 0; tries++ {
		hasMore = receive(time.Until(end))
	}
	var all sync.WaitGroup
	for range c.Parallel {
		all.Go(func() {
			for again := hasMore; again && ctx.Err() == nil; {
				again = receive(nextWait)
			}
		})
	}
	all.Wait()
	return oldest, err
}
