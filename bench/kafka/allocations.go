package main

import (
	"context"
	"runtime"

	"github.com/holdfast-mq/holdfast/bench/figure"
)

// countAllocations includes the client's own, and those of the start.
func countAllocations(ctx context.Context, b *testbed) ([]figure.Row, error) {
	topic, err := b.newTopic(ctx, 1, *records)
	if err != nil {
		return nil, err
	}
	var perRecord []float64
	for _, consume := range []func(context.Context, *run) error{holdfastConsumer(prefetch, 1), loop(true)} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		if _, err := b.ratesOn(ctx, topic, variant{consume: consume, records: *records}); err != nil {
			return nil, err
		}
		runtime.ReadMemStats(&after)
		perRecord = append(perRecord, float64(after.TotalAlloc-before.TotalAlloc)/float64(*rounds**records))
	}
	const target = 700
	return []figure.Row{
		figure.Once("empty handler: bytes allocated for a record / the target", "B", perRecord[0], target).Most(1).
			MeasuredLimit("a loop that commits after each prefetch", perRecord[1]/target),
	}, nil
}
