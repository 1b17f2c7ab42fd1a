package queues

import (
	"context"
	"maps"
	"slices"
	"strings"
)

// Where a queue is TOPIC/GROUP, a dead-letter queue's name often shows only the topic. Its messages show the group.

func (c *Catalog) isGroup(source string) bool {
	return c.Topology == nil && strings.Contains(source, "/")
}

// HasOnlyOthers reports whether q has messages, and each is known to come from another group than source.
func (c *Catalog) HasOnlyOthers(ctx context.Context, q FailureQueue, source string) bool {
	if !c.isGroup(source) {
		return false
	}
	s := c.contents(ctx, q)
	return s.whole && !s.mayHaveMessagesOf(source)
}

// GroupsIn returns the queues of topic from which the first messages of q come. It returns none if a message names only the topic,
// or no queue.
func (c *Catalog) GroupsIn(ctx context.Context, q FailureQueue, topic string) []string {
	if c.Topology != nil || c.CostlyList || topic == "" || c.isGroup(topic) || q.Role != RoleDead {
		return nil
	}
	s := c.contents(ctx, q)
	if s.sources[topic] > 0 || s.hasUnknownSources() {
		return nil
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.sources)), func(source string) bool { return !strings.HasPrefix(source, topic+"/") })
}

func (s sample) hasUnknownSources() bool { return s.sources[""] > 0 || s.recorded < s.read }

func (s sample) mayHaveMessagesOf(source string) bool {
	return len(s.sources) == 0 || s.hasUnknownSources() || s.hasMessagesOf(source)
}

// contents samples a queue once, and adds what a store has taken from it.
func (c *Catalog) contents(ctx context.Context, q FailureQueue) sample {
	if known, found := c.samples.Load(q.Name); found {
		return known.(sample)
	}
	s, _ := c.sample(ctx, q, searchSize) // after an error it is not whole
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
