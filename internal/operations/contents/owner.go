package contents

import (
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/queues"
)

// DeadLetters is a dead-letter queue with letters that do not say in which queue they failed. A wrong guess would send them
// to another service, so they belong to a queue only if nothing points elsewhere. Counts go by the same rule as replays, so
// that a heading promises what its button sends.
type DeadLetters struct {
	Queue queues.FailureQueue

	// HasOtherGroups reports whether another group reads the same topic as source, or may. Sources returns the queues that
	// the other letters name. Both may be costly, and are only called if the answer depends on them.
	HasOtherGroups func(source string) bool
	Sources        func() []string
}

// BelongTo reports whether the letters that name no queue have failed in source.
func (d DeadLetters) BelongTo(source string) bool {
	if !d.Queue.IsOwnOf(source) || d.HasOtherGroups(source) {
		return false
	}
	shared := d.Queue
	shared.Sources = slices.DeleteFunc(slices.Clone(d.Sources()), func(name string) bool { return name == "" })
	return shared.IsOwnOf(source)
}

// NamesNoQueue reports whether a letter with that origin leaves open if it has failed in source. It then names nothing, or
// only the topic that source reads.
func NamesNoQueue(origin, source string) bool {
	topic, _, isGroup := strings.Cut(source, "/")
	return origin == "" || isGroup && origin == topic
}
