package queues

import (
	"context"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// Where routes and names do not show what a queue is for, or whose messages it has, the catalog browses its first
// messages, and looks for a record of a failure in each (see [Catalog].Read).

const (
	// sampleSize is how many messages show what a queue is for.
	sampleSize = 10

	// searchSampleSize is how many messages of a shared queue are read to find those of one source.
	searchSampleSize = 1000
)

// sample is what the first messages of a queue show.
type sample struct {
	read       int            // how many messages were read
	recorded   int            // how many of them have a record of a failure
	sources    map[string]int // counts the recorded messages by the queue in which they failed, with "" for unknown
	reachedEnd bool           // the queue has no further messages
}

// sample browses up to limit messages of q, and leaves them there. It reads nothing if q has a consumer, or if the read
// costs too much: see [FailureQueue.allowsSample].
func (c *Catalog) sample(ctx context.Context, q FailureQueue, limit int) (s sample, err error) {
	depth, err := readcost.Describe(ctx, c.Driver, q.Name)
	if err != nil {
		return s, err
	}
	if depth.Empty() {
		return sample{reachedEnd: true}, nil
	}
	if depth.Consumers > 0 || !q.allowsSample(depth.Cost(ctx, readcost.AnyQueue)) {
		return sample{}, nil
	}
	options := broker.SiftOptions{Limit: limit}
	if !depth.Approximate { // read no more messages than were counted
		options.Limit = min(limit, depth.Messages)
	}
	s.sources = map[string]int{}
	summary, err := c.Driver.Sift(ctx, q.Name, options, func(_ context.Context, m *broker.Stored) (broker.Action, error) {
		s.read++
		if recorded, source := c.Read(m); recorded {
			s.recorded++
			s.sources[source]++
		}
		return broker.Action{}, nil // keep it
	})
	s.reachedEnd = err == nil && s.read < limit && summary.Incomplete == ""
	return s, err
}

// allowsSample reports whether q may be browsed at this cost. If nothing suggests failures, q may be a work queue, so
// the read must take no message at all, as on Kafka.
func (q FailureQueue) allowsSample(cost readcost.Cost) bool {
	if q.Role == "" && q.Evidence == EvidenceNone {
		return cost.Level == readcost.Free
	}
	return cost.AllowsExtraRead()
}

// hasMessagesOf reports whether a sampled message has failed in source. A topic and its TOPIC/GROUP count as the same.
func (s sample) hasMessagesOf(source string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(s.sources)), func(from string) bool { return queuename.Overlap(from, source) })
}

func (s sample) hasUnknownSources() bool { return s.sources[""] > 0 || s.recorded < s.read }

// mayHaveMessagesOf is false only if all sampled messages name their source, and each names another queue.
func (s sample) mayHaveMessagesOf(source string) bool {
	return len(s.sources) == 0 || s.hasUnknownSources() || s.hasMessagesOf(source)
}

// cachedSample returns a sample of q, which the catalog reads only once. Its sources include those of the messages that
// a failure store has taken out of q.
func (c *Catalog) cachedSample(ctx context.Context, q FailureQueue) sample {
	if known, found := c.samples.Load(q.Name); found {
		return known.(sample)
	}
	s, _ := c.sample(ctx, q, searchSampleSize) // an error leaves s.reachedEnd false
	if s.sources == nil {
		s.sources = map[string]int{}
	}
	maps.Copy(s.sources, c.storedSources(q.Name))
	c.samples.Store(q.Name, s)
	return s
}

func (c *Catalog) storedSources(queue string) map[string]int {
	if c.StoredSources == nil {
		return nil
	}
	return c.StoredSources(queue)
}

// SourcesIn returns the queues in which the first messages of q have failed, with "" for unknown. It reads them only
// where that has no side effect.
func (c *Catalog) SourcesIn(ctx context.Context, q FailureQueue) []string {
	return slices.Sorted(maps.Keys(c.cachedSample(ctx, q).sources))
}

// HasOnlyFailures reports whether the first messages of a queue all have a record of a failure. It is false if none
// could be read.
func (c *Catalog) HasOnlyFailures(ctx context.Context, q FailureQueue) bool {
	s, err := c.sample(ctx, q, sampleSize)
	return err == nil && s.read > 0 && s.recorded == s.read
}

// hasProvenFailures reports whether q is known to have failed messages, and no live work. It reads a sample only if the
// queue's routes and name leave that in doubt.
func (c *Catalog) hasProvenFailures(ctx context.Context, q FailureQueue) bool {
	return !q.Doubtful() || c.HasOnlyFailures(ctx, q)
}

// markDeadIfAllFailed returns q as a dead-letter queue if its first messages all have a record of a failure, and
// otherwise unchanged. It leaves q.Evidence as it is, so [Check] still demands such a record of each message that is
// taken.
func (c *Catalog) markDeadIfAllFailed(ctx context.Context, q FailureQueue) FailureQueue {
	if c.HasOnlyFailures(ctx, q) {
		q.Role = RoleDead
		// Live has a sign of a service. That no longer suggests live work, but only another user of these dead letters.
		q.InUse = q.Live
		q.Live = ""
	}
	return q
}
