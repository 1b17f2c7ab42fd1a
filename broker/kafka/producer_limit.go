package kafka

// Kafka refuses a whole batch that is larger than its topic's max.message.bytes, even if each record is small. The
// producer can then only send the records one by one, which is slow. This section finds out how large a batch may be,
// so that it does not come to that.

import (
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// maxBatch is the most bytes of any batch. It is just below a topic's default max.message.bytes, about 1 MiB.
	maxBatch = 1_000_000

	// minBatch is the lowest limit for a batch that the client accepts.
	minBatch = 512
)

// batchLimits has the most bytes of a batch for each topic. A topic's limit is read only once, because the client also
// asks only once for each partition.
type batchLimits struct {
	byTopic sync.Map // an int32 by name
}

func (l *batchLimits) of(topic string) int32 {
	if limit, isKnown := l.byTopic.Load(topic); isKnown {
		return limit.(int32)
	}
	return maxBatch
}

// learnBatchLimit reads a topic's limit, unless that has been done. Publishing must work without the right to read a
// topic's settings, so a limit that cannot be read counts as the default.
func (c *cluster) learnBatchLimit(ctx context.Context, topic topicInfo) {
	_, isKnown := c.batchLimits.byTopic.Load(topic.name)
	if isKnown || !topic.allows(kmsg.ACLOperationDescribeConfigs) {
		return
	}
	settings, _ := c.topicSettings(ctx, topic.name)
	if ctx.Err() != nil {
		return // the next caller asks again
	}
	limit := numberIn(settings, settingMaxBytes)
	if limit < 0 {
		limit = maxBatch
	}
	c.batchLimits.byTopic.LoadOrStore(topic.name, int32(min(max(limit, minBatch), maxBatch)))
}
