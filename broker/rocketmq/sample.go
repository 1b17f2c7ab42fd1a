package rocketmq

import (
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// Sample shows whether a group's offsets move. Its depth has the other numbers.
func (b *Broker) Sample(ctx context.Context, queue string) (flow.Sample, error) {
	src, err := parseSource(queue)
	if err != nil {
		return flow.Sample{}, err
	}
	ranges, err := b.sourceRanges(ctx, src)
	if err != nil {
		return flow.Sample{}, err
	}
	readers, err := b.describeReaders(ctx, src)
	if err != nil {
		return flow.Sample{}, err
	}
	if readers.broadcasts {
		return flow.Sample{}, fmt.Errorf("%w: its clients broadcast, and keep their offsets themselves, so its count is not their backlog", broker.ErrUnsupported)
	}
	var offsets int64
	for _, span := range ranges {
		offsets += span.from
	}
	return flow.Sample{Mark: optional.Counted(offsets), ReadyHasUnsettled: true}, nil
}
