package failures

import (
	"slices"

	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
)

// topicListCaveat returns a caveat to the policy's claim that secret messages are never stored, or "". A pattern cannot
// have a comma, so people write a?b/GROUP for Kafka's list of topics a,b/GROUP. But that is a wildcard which matches
// only another name of the queue, so its messages are hidden and kept.
func topicListCaveat(rule sensitive.Rule) string {
	if !slices.ContainsFunc(rule.QueuePatterns(), func(p sensitive.QueuePattern) bool { return p.AsTopicList() != "" }) {
		return ""
	}
	return " (but if a ? stands for the comma in a list of Kafka's topics, those messages are stored and only hidden: write queue:*/GROUP)"
}
