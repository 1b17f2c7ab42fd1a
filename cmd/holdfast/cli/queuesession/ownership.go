package queuesession

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// Many dead letters do not say in which queue they have failed, or name only their topic and not their consumer group.
// This file decides whose they are, so that a count and a replay take the same ones.

// IsOwnDeadLetterQueue reports whether source is the only known user of a dead-letter queue. A dead letter there that
// names no queue then belongs to source. It may read the first messages.
func (f *FailureQueues) IsOwnDeadLetterQueue(ctx context.Context, queue, source string, depth broker.Depth) bool {
	q, isKnown := f.Named.chosen[queue]
	if !isKnown {
		q, isKnown = f.findDeadLetterQueue(ctx, queue, source)
	}
	if !isKnown {
		return false
	}
	// The brokers whose counts are approximate bill each read. There, a configured route from source is proof enough.
	routeSuffices := depth.Approximate && q.Evidence == queues.EvidenceRoute
	deadLetters := contents.DeadLetters{
		Queue:          q,
		HasOtherGroups: func(source string) bool { return f.hasOtherGroups(ctx, source) },
		Sources: func() []string { // those that the first messages name, or none to save the read
			if routeSuffices {
				return nil
			}
			return f.catalog.SourcesIn(ctx, q)
		},
	}
	return deadLetters.BelongTo(source)
}

// findDeadLetterQueue looks for queue among the failure queues of source. It judges the name first, which saves most
// commands the lookup.
func (f *FailureQueues) findDeadLetterQueue(ctx context.Context, queue, source string) (_ queues.FailureQueue, found bool) {
	byName := queues.FailureQueue{Name: queue, Role: queues.RoleDead}
	if !byName.IsOwnOf(source) {
		return queues.FailureQueue{}, false
	}
	for _, q := range f.catalog.Of(ctx, source).Queues {
		if q.Name == queue {
			return q, true
		}
	}
	return queues.FailureQueue{}, false
}

// hasOtherGroups reports whether several consumer groups read the topic of source. It says yes if it cannot tell.
func (f *FailureQueues) hasOtherGroups(ctx context.Context, source string) bool {
	topic, _, isGroup := strings.Cut(source, "/")
	groups, err := resolve.Groups(ctx, f.broker.Broker, topic)
	if err != nil {
		return true
	}
	if isGroup {
		return slices.ContainsFunc(groups, func(group string) bool { return group != source })
	}
	return len(groups) > 1
}

// SourceByName returns the existing queue after which a dead-letter queue is named, as orders is for orders.dlq, or "".
func (f *FailureQueues) SourceByName(ctx context.Context, queue string) string {
	source := queuename.Source(queue)
	if source == "" {
		return ""
	}
	if _, err := broker.DescribeQueue(ctx, f.broker.Broker, source); err != nil {
		return ""
	}
	return source
}

// Origins counts the messages that were read in one dead-letter queue, by the queue or topic that each names. The key
// "" counts those that name none.
type Origins map[string]int

// NarrowCount reduces the count of a dead-letter queue to the messages of source. origins describes the messages that
// count.Read includes. unnamed are those that may belong to source, but that its replay would leave, because nothing
// proves it.
func (f *FailureQueues) NarrowCount(ctx context.Context, count QueueCount, queue, source string, origins Origins) (_ QueueCount, unnamed []queues.UnnamedLetters) {
	for _, origin := range slices.Sorted(maps.Keys(origins)) {
		n := origins[origin]
		if !contents.NamesNoQueue(origin, source) {
			if isOfOtherSource := !queuename.Overlap(origin, source); isOfOtherSource {
				count.Messages -= n
				count.Read -= n
			}
			continue
		}
		var isOwn bool
		if origin == "" {
			isOwn = f.IsOwnDeadLetterQueue(ctx, queue, source, broker.Depth{Approximate: count.Approximate})
		} else { // They name only the topic of source.
			isOwn = !f.hasOtherGroups(ctx, source)
		}
		if !isOwn {
			count.Unnamed += n
			unnamed = append(unnamed, queues.UnnamedLetters{Place: queue, Topic: origin, Messages: int64(n)})
		}
	}
	return count, unnamed
}
