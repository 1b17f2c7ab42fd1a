package filter

import (
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
)

// NameGroups replaces each topic that a filter requires by its groups among queues. A change never takes a topic for its
// groups, so a command that a list suggests has to name them.
func NameGroups(text string, queues []string) string {
	root, err := Parse(text, time.Now())
	if err != nil {
		return text
	}
	queues = slices.Compact(slices.Sorted(slices.Values(queues)))
	for _, part := range slices.Backward(root.Children) {
		if part.Values("queue") == nil {
			continue
		}
		separator := " OR "
		if part.Is("queue") && !strings.HasPrefix(part.Text, "(") { // it stays an alternative to a repeated queue:
			separator = " "
		}
		for _, c := range slices.Backward(slices.Collect(part.Conditions())) {
			var groups []string
			for _, group := range resolve.GroupsAmong(queues, c.Value) {
				groups = append(groups, Part("queue", group))
			}
			if len(groups) > 0 && !c.Wild() && !slices.Contains(queues, c.Value) {
				text = text[:c.start] + strings.Join(groups, separator) + text[c.end:]
			}
		}
	}
	return text
}

// ListDoubt says that a filter misses Kafka's queue */GROUP, although it asks for a topic that the group may read. It
// returns "" for any other filter or queue.
func (n *Node) ListDoubt(queue string) string {
	isNamed := n.Contains(func(c *Node) bool { return c.Is("queue") && c.Matches(queue) })
	for c := range n.Conditions() {
		if !isNamed && !c.Negated && c.MayBePartOf(queue) {
			return resolve.ListDoubt(c.Value, queue) + ": its messages are under " + Part("queue", queue)
		}
	}
	return ""
}

// SparesList reports whether a change in the store leaves out Kafka's queue */GROUP for this condition. The store does
// not know which topics the group reads, so a negated topic may be one of them.
func (n *Node) SparesList(queue string) bool { return n.Negated && n.MayBePartOf(queue) }
