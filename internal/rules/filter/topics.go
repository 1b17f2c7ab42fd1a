package filter

import (
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
)

// On Kafka, a queue is one consumer group of a topic, and is named TOPIC/GROUP. A group that reads a list of topics has
// one queue for all of them, named */GROUP. People often write just the topic in a filter. This file deals with that.

// NameGroups rewrites queue:TOPIC as a condition on each of queues that is a group of that topic. A list of messages
// takes a topic for all its groups, but a replay or discard does not. So a command that a list suggests has to name the
// groups.
func NameGroups(text string, queues []string) string {
	root, err := Parse(text, time.Now())
	if err != nil {
		return text
	}
	queues = slices.Compact(slices.Sorted(slices.Values(queues)))
	for _, part := range slices.Backward(root.Children) { // backwards, so that the offsets stay valid
		if part.Values("queue") == nil {
			continue
		}
		// "queue:a queue:b" means either queue. But "queue:a queue:b/x OR queue:b/y" would require a, and a group of b
		// too. So a part with a single queue is replaced by repeated parts.
		separator := " OR "
		if part.Is("queue") && !strings.HasPrefix(part.Text, "(") {
			separator = " "
		}
		for _, c := range slices.Backward(slices.Collect(part.Conditions())) {
			var groups []string
			for _, group := range resolve.GroupsAmong(queues, c.Value) {
				groups = append(groups, Part("queue", group))
			}
			namesOnlyTopic := len(groups) > 0 && !c.Wild() && !slices.Contains(queues, c.Value)
			if namesOnlyTopic {
				text = text[:c.start] + strings.Join(groups, separator) + text[c.end:]
			}
		}
	}
	return text
}

// ListDoubt returns a warning if the filter misses the queue */GROUP, although it asks for a topic that the group may
// read. It returns "" for any other filter or queue.
func (n *Node) ListDoubt(queue string) string {
	isNamed := n.Contains(func(c *Node) bool { return c.Is("queue") && c.Matches(queue) })
	for c := range n.Conditions() {
		if !isNamed && !c.Negated && c.MayBePartOf(queue) {
			return resolve.ListDoubt(c.Value, queue) + ": its messages are under " + Part("queue", queue)
		}
	}
	return ""
}

// SparesList reports whether this condition makes a replay or discard in the failure store leave out the queue */GROUP.
// The store does not know which topics the group reads, so a negated topic may be one of them.
func (n *Node) SparesList(queue string) bool { return n.Negated && n.MayBePartOf(queue) }
