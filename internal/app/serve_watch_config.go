package app

import (
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
	"github.com/holdfast-mq/holdfast/triage"
)

// watchSettings are a broker's settings for the states of its queues.
type watchSettings struct {
	ignored  []queuePattern
	maxWaits []maxWait
}

type maxWait struct {
	queuePattern
	limit time.Duration
}

// patternOf takes a name that is no valid pattern for just that name.
func patternOf(entry Named) queuePattern {
	glob, _ := triage.ParseGlob(entry.Name)
	return queuePattern{entry, glob}
}

func (s *watchSettings) readIgnored(v settings.Value) {
	for _, entry := range readQueues(v) {
		s.ignored = append(s.ignored, patternOf(entry))
	}
}

func (s *watchSettings) readMaxWaits(v settings.Value) {
	v.Each(func(name string, key, v settings.Value) {
		limit := v.Duration(queuestate.LeastMaxWait, queuestate.MostMaxWait)
		s.maxWaits = append(s.maxWaits, maxWait{patternOf(Named{name, key.Where()}), limit})
	})
}

// maxWaitOf prefers the queue's own name, and then the first pattern that matches.
func (s *watchSettings) maxWaitOf(queue string) (limit time.Duration) {
	for _, entry := range s.maxWaits {
		if entry.Name == queue || limit == 0 && entry.matches(queue) {
			limit = entry.limit
		}
	}
	return limit
}

// namesNoQueue reports whether serve takes nothing from the broker.
func (b *ServedBroker) namesNoQueue() bool {
	return len(b.Queues)+len(b.DeadLetters) == 0 && !b.HasPatterns()
}

func (b *ServedBroker) watchesByPattern(queue string) bool {
	return b.namesNoQueue() || matchesAny(b.queuePatterns, queue)
}

// OnlyWatches reports whether serve is there to announce, and takes no message from any broker.
func (c *ServeConfig) OnlyWatches() bool {
	return c.Webhook != nil && c.namesNoQueue()
}

// namesNoQueue reports whether serve watches all queues.
func (c *ServeConfig) namesNoQueue() bool {
	return !slices.ContainsFunc(c.Brokers, func(b *ServedBroker) bool { return !b.namesNoQueue() })
}

// needsReceipts is false if the store can have no message to replay.
func (c *ServeConfig) needsReceipts() bool { return c.Store.URL != WatchStore || !c.OnlyWatches() }
