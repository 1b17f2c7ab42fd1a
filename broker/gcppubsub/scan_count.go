package gcppubsub

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

const (
	maxCount = 10_000

	// furtherPulls follow a full answer together. Each can bring 10 MB.
	furtherPulls = 4
)

func (s *storedReader) count(ctx context.Context, at scannedSubscription) (int, error) {
	keep := func(context.Context, *broker.Stored) (broker.Action, error) { return broker.Action{}, nil }
	run := &sift.Run{Options: broker.SiftOptions{Limit: maxCount}, Pick: keep}
	source := countSource{s.newSource(ctx, at, countWait)}
	_, err := sift.Scan(ctx, run, source, source.config())
	return run.Sum.Seen, err
}

// countSource is a scan that needs neither the order nor the content of its messages.
type countSource struct{ *scanSource }

// Receive makes further pulls that do not wait, so their empty answers cost no time and prove nothing.
func (s countSource) Receive(ctx context.Context, most int, wait time.Duration) ([]leasedMessage, error) {
	list, err := s.scanSource.Receive(ctx, most, wait)
	if err != nil || len(list) < maxPullBatch {
		return list, err
	}
	further := make([][]leasedMessage, furtherPulls)
	errs := make([]error, furtherPulls)
	var pulls sync.WaitGroup
	for i := range further {
		pulls.Go(func() { further[i], errs[i] = s.leaseQueue.Receive(ctx, maxPullBatch, 0) })
	}
	pulls.Wait()
	return append(list, s.accept(ctx, slices.Concat(further...))...), errors.Join(errs...)
}

func (countSource) Read(context.Context, *pubsubpb.ReceivedMessage) (*broker.Stored, error) {
	return new(broker.Stored), nil
}
