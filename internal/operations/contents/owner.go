package contents

import (
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// DeadLetters decides to which queue those dead letters belong that do not say where they have failed. A wrong guess
// would replay them to another service, so they belong to a queue only if nothing points elsewhere. Counts and replays
// both use this rule, so that a replay sends as many messages as were shown.
type DeadLetters struct {
	Queue queues.FailureQueue // the dead-letter queue

	// HasOtherGroups reports whether another consumer group reads the same topic as source, or may. Sources returns the
	// queues that the other dead letters in Queue name. Both may be costly, and are only called if the answer depends
	// on them.
	HasOtherGroups func(source string) bool
	Sources        func() []string
}

// BelongTo reports whether the dead letters that name no queue count as failures of source. The dead-letter queue must
// be named after source, and neither the broker's routes nor its other messages may name another queue.
func (d DeadLetters) BelongTo(source string) bool {
	if !d.Queue.IsOwnOf(source) || d.HasOtherGroups(source) {
		return false
	}
	// The test above has used the sources that the broker's routes show. Repeat it with those that the messages name.
	withSourcesFromMessages := d.Queue
	withSourcesFromMessages.Sources = slices.DeleteFunc(slices.Clone(d.Sources()), func(name string) bool { return name == "" })
	return withSourcesFromMessages.IsOwnOf(source)
}

// NamesNoQueue reports whether a dead letter leaves open if it has failed in source. origin is the queue that the dead
// letter names. It may be empty, or name just the topic of a source TOPIC/GROUP.
func NamesNoQueue(origin, source string) bool {
	topic, _, isGroup := strings.Cut(source, "/")
	namesOnlyTopic := isGroup && origin == topic
	return origin == "" || namesOnlyTopic
}
