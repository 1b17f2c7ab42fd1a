package app

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
	"github.com/holdfast-mq/holdfast/triage"
)

// watchSettings are a broker's settings for the states of its queues.
type watchSettings struct {
	ignored  []queuePattern
	maxWaits []maxWait
	chosen   []queuePattern // the names under queues

	resolvedAt time.Time // when all names were last looked up
}

type maxWait struct {
	queuePattern
	limit time.Duration
}

// patternOf takes a name that is no valid pattern for just that name.
func patternOf(entry Named) queuePattern {
	glob, _ := triage.ParseGlob(entry.Name)
	p := queuePattern{Named: entry, glob: glob}
	if !strings.ContainsAny(entry.Name, "*?") {
		p.resolved = new(atomic.Pointer[string])
	}
	return p
}

// resolveNames lets each exact name match its queue in any spelling. It asks again from time to time, because the broker
// may be down at the start, and a queue may be created later.
func (s *watchSettings) resolveNames(ctx context.Context, driver any) {
	if time.Since(s.resolvedAt) < time.Minute {
		return
	}
	entries := slices.Concat(s.ignored, s.chosen)
	for _, entry := range s.maxWaits {
		entries = append(entries, entry.queuePattern)
	}
	ctx, cancel := context.WithTimeout(ctx, queueWatchTimeout/2)
	defer cancel()
	for _, entry := range entries {
		if entry.resolved == nil {
			continue
		}
		queue, err := resolve.Queue(ctx, driver, entry.Name)
		if errors.Is(err, broker.ErrUnreachable) || ctx.Err() != nil { // the watch reports that, and its next poll asks again
			return
		}
		if err == nil {
			entry.resolved.Store(&queue)
		}
	}
	s.resolvedAt = time.Now()
}

// resolvedName returns the resolved name for one of those under queues.
func (s *watchSettings) resolvedName(name string) string {
	if i := slices.IndexFunc(s.chosen, func(entry queuePattern) bool { return entry.Name == name }); i >= 0 {
		return s.chosen[i].queue()
	}
	return name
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
		if entry.names(queue) || limit == 0 && entry.matches(queue) {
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
	return c.Webhook != nil && c.namesNoQueue() || c.queuesOnlyChoose
}

// chooseMode lets queues choose what is watched if there is a webhook, and no database that could take their messages.
func (c *ServeConfig) chooseMode(external bool) {
	asksForStore := func(b *ServedBroker) bool {
		ingests := slices.ContainsFunc(b.Queues, func(q Named) bool { return q.Where == IngestFlag })
		return ingests || len(b.DeadLetters)+len(b.deadLetterPatterns)+len(b.Inboxes) > 0
	}
	c.queuesOnlyChoose = external && c.Webhook != nil && c.Store.URL == "" && !slices.ContainsFunc(c.Brokers, asksForStore)
	if external && c.OnlyWatches() {
		c.Store.URL = cmp.Or(c.Store.URL, WatchStore)
	}
}

// IngestFlag is the [Named].Where of a queue that was given with that flag.
const IngestFlag = "--ingest"

// leavesOut reports whether the file keeps serve from watching a queue.
func (b *ServedBroker) leavesOut(queue string) bool {
	isMeant := func(q Named) bool { return queuename.Overlap(b.resolvedName(q.Name), queue) }
	chosen := b.watchesByPattern(queue) || slices.ContainsFunc(b.Queues, isMeant)
	return matchesAny(b.ignored, queue) || b.takesNothing && !chosen
}

// namesNoQueue reports whether serve watches all queues.
func (c *ServeConfig) namesNoQueue() bool {
	return !slices.ContainsFunc(c.Brokers, func(b *ServedBroker) bool { return !b.namesNoQueue() })
}

// needsReceipts is false if the store can have no message to replay.
func (c *ServeConfig) needsReceipts() bool { return c.Store.URL != WatchStore || !c.OnlyWatches() }

// leavesOutFailures reports whether neither a failure queue nor any of its sources is watched.
func (b *ServedBroker) leavesOutFailures(q queues.FailureQueue) bool {
	sources := q.Sources
	if len(sources) == 0 {
		sources = []string{cmp.Or(queuename.Source(q.Name), q.Name)}
	}
	allIgnored := !slices.ContainsFunc(sources, func(name string) bool { return !matchesAny(b.ignored, name) })
	// On Kafka and JetStream, a source that was guessed from a name lacks its group.
	isChosen := func(name string) bool { return !b.leavesOut(name) || !b.leavesOut(name+"/") }
	return matchesAny(b.ignored, q.Name) || allIgnored || b.leavesOut(q.Name) && !slices.ContainsFunc(sources, isChosen)
}
