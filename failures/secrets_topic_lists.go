package failures

import (
	"slices"

	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
)

// topicListCaveat limits the promise that secrets are never stored. A wildcard that matches only another name of a queue
// hides its messages and keeps them, and whoever has written ? for the comma in a list of topics expects more.
func topicListCaveat(rule sensitive.Rule) string {
	if !slices.ContainsFunc(rule.QueuePatterns(), func(p sensitive.QueuePattern) bool { return p.AsTopicList() != "" }) {
		return ""
	}
	return " (but if a ? stands for the comma in a list of Kafka's topics, those messages are stored and only hidden: write queue:*/GROUP)"
}
