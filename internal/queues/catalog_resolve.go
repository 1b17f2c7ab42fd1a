package queues

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
)

// Resolve is [resolve.Typed] with what the failure queues show. A topic of dead letters has no groups, because it means
// its own records. Any other topic also stands for the groups that are gone, but have left failed messages.
func (c *Catalog) Resolve(ctx context.Context, typed string) (resolve.Name, error) {
	name, err := resolve.Typed(ctx, c.Driver, typed)
	if err != nil || !resolve.MayBeTopic(c.Driver, name.Queue) {
		return name, err
	}
	groups := slices.Concat(name.Groups, c.groupsWithOwnQueues(ctx, name.Queue))
	name.Groups = nil
	if len(groups) == 0 {
		return name, nil
	}
	ofTopic := c.Of(ctx, name.Queue)
	if ofTopic.Source != name.Queue || c.hasMostlyFailures(ctx, name.Queue) {
		return name, nil
	}
	for _, q := range ofTopic.Queues {
		if q.Role == RoleDead {
			origins := slices.Collect(maps.Keys(c.contents(ctx, q).sources))
			groups = append(groups, resolve.GroupsAmong(origins, name.Queue)...)
		}
	}
	slices.Sort(groups)
	name.Groups = slices.Compact(groups)
	return name, nil
}

// groupsWithOwnQueues returns the groups of a topic that have messages in one of Holdfast's own queues.
func (c *Catalog) groupsWithOwnQueues(ctx context.Context, topic string) (groups []string) {
	listed, _ := c.list(ctx) // Of reports the error
	for _, q := range listed {
		if q.Evidence != EvidenceOurs {
			continue
		}
		sources, _ := c.sourcesOfOwn(ctx, q) // Search reports the error
		if own := resolve.GroupsAmong(sources, topic); len(own) > 0 && c.HasMessages(ctx, q.Name) {
			groups = append(groups, own...)
		}
	}
	return groups
}

// sourcesOfOwn says whose one of Holdfast's own queues is. If its name has a hash, only a message shows that.
func (c *Catalog) sourcesOfOwn(ctx context.Context, q FailureQueue) ([]string, error) {
	if len(q.Sources) > 0 {
		return q.Sources, nil
	}
	s, err := c.sample(ctx, q, 1)
	return slices.Collect(maps.Keys(s.sources)), err
}

// hasMostlyFailures recognises a dead-letter topic of any name by the headers of its first records.
func (c *Catalog) hasMostlyFailures(ctx context.Context, topic string) bool {
	s, _ := c.sample(ctx, FailureQueue{Name: topic}, sampleSize) // a topic that cannot be read shows no failures
	return 2*s.recorded > s.read
}

// OfForReading is [Catalog.Of] for whoever only reads. A topic whose records have failure headers means those records,
// even if it has a place for failures of its own, as every JetStream stream has. If that place has messages, Of decides.
func (c *Catalog) OfForReading(ctx context.Context, name string) Listing {
	l := c.Of(ctx, name)
	if l.Source != name || !resolve.MayBeTopic(c.Driver, name) || !c.hasMostlyFailures(ctx, name) {
		return l
	}
	if slices.ContainsFunc(l.Queues, func(q FailureQueue) bool { return c.HasMessages(ctx, q.Name) }) {
		return l
	}
	return Listing{Queues: []FailureQueue{{Broker: c.Broker, Name: name, Role: RoleDead}}}
}

// IsGroupOfWork reports whether a queue is TOPIC/GROUP for a topic that has no dead letters, so that its messages are
// live work.
func (c *Catalog) IsGroupOfWork(ctx context.Context, queue string) bool {
	if resolve.IsTopicList(queue) {
		return resolve.HasTopics(c.Driver)
	}
	topic, _, isGroup := strings.Cut(queue, "/")
	if !isGroup || !resolve.MayBeTopic(c.Driver, topic) {
		return false
	}
	name, _ := c.Resolve(ctx, topic) // without an answer, the messages decide
	return slices.Contains(name.Groups, queue) || name.Queue == queue
}

// TopicOnlyListing returns what the listings of a topic's groups may lack: the dead-letter queues that only the topic's name
// leads to, and a gap if some groups could not be listed.
func (c *Catalog) TopicOnlyListing(ctx context.Context, topic resolve.Name) (l Listing) {
	for _, q := range c.Of(ctx, topic.Queue).Queues {
		if q.Role == RoleDead {
			l.add(q)
		}
	}
	l.addGap("", topic.Unlisted)
	return l
}
