package sensitive

import (
	"regexp"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// This file matches one pattern of sensitive_keys with the name of a queue. Kafka needs special care: its queue is
// written TOPIC/GROUP, where TOPIC may also be a list (a,b) or a regular expression (^a.*).

// QueuePattern is a pattern for the names of queues.
type QueuePattern struct {
	Text string // without "queue:"
	re   *regexp.Regexp
}

// IsExact reports whether the pattern has no wildcard.
func (p QueuePattern) IsExact() bool { return !strings.ContainsAny(p.Text, "*?") }

// Matches reports whether the pattern matches name. It does not know the other spellings that the same queue may have.
func (p QueuePattern) Matches(name string) bool { return p.re.MatchString(name) }

// wildcardsAsCommas reads a?b as the list a,b, and a??b as the same list with a space.
var wildcardsAsCommas = strings.NewReplacer("??", ", ", "?", ",")

// AsTopicList returns the list of Kafka topics that the pattern may mean, such as a,b/GROUP for a?b/GROUP, or else "".
// A pattern cannot have a comma, so people write ? for it. But the failed messages of that list give their queue as
// */GROUP, which the pattern does not match.
func (p QueuePattern) AsTopicList() string {
	topics, group, hasGroup := strings.Cut(p.Text, "/")
	hasInnerWildcard := strings.Contains(strings.Trim(topics, "?"), "?") // a ? at either end separates no topics
	if !hasGroup || !hasInnerWildcard {
		return ""
	}
	return wildcardsAsCommas.Replace(topics) + "/" + group
}

// MatchesListOf compares a pattern for a list of topics with a queue by their consumer group alone. For the pattern
// a?b/g, it returns a,b/g if queue is */g or has several topics, such as b,c/g. Otherwise it returns "".
func (p QueuePattern) MatchesListOf(queue string) string {
	patternTopics, _, _ := strings.Cut(p.AsTopicList(), "/")
	queueTopics, group, _ := strings.Cut(queue, "/")
	queueIsList := queueTopics == "*" || isTopicList(queue)
	if list := patternTopics + "/" + group; patternTopics != "" && queueIsList && p.Matches(list) {
		return list
	}
	return ""
}

func isTopicList(queue string) bool {
	topics, _, hasGroup := strings.Cut(queue, "/")
	return hasGroup && queuename.IsSeveralTopics(topics)
}
