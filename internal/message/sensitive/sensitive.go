// Package sensitive recognises messages that carry a credential. It goes by their route, because
// their body may be unreadable. Consumers and the failure store share it.
package sensitive

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// Refusal is the reason that a plan records for a message that matches.
const Refusal = "it matches sensitive_keys, so it is never sent again: discard it"

// Rule is a list of patterns. The zero value matches nothing.
type Rule struct {
	keys   []*regexp.Regexp
	queues []QueuePattern

	alsoCovers func(broker.Origin) bool // see [Rule.AlsoCovering]; may be nil
}

// QueuePattern is a pattern for the names of queues.
type QueuePattern struct {
	Text string // without "queue:"
	re   *regexp.Regexp
}

// IsExact reports whether the pattern has no wildcard.
func (p QueuePattern) IsExact() bool { return !strings.ContainsAny(p.Text, "*?") }

// Matches compares the pattern with one spelling of a queue.
func (p QueuePattern) Matches(name string) bool { return p.re.MatchString(name) }

var wildcardsAsCommas = strings.NewReplacer("??", ", ", "?", ",")

// AsTopicList returns the list of Kafka's topics that a pattern such as a?b/GROUP matches, and otherwise "". A pattern
// cannot have a comma, so people write ? for it. The failed messages of that list say */GROUP, which it does not match.
func (p QueuePattern) AsTopicList() string {
	topics, group, hasGroup := strings.Cut(p.Text, "/")
	if !hasGroup || !strings.Contains(strings.Trim(topics, "?"), "?") {
		return ""
	}
	return wildcardsAsCommas.Replace(topics) + "/" + group
}

// MatchesListOf returns a list of topics that the pattern matches and that has the group of queue, and otherwise "".
// queue is */GROUP, or any list of that group.
func (p QueuePattern) MatchesListOf(queue string) string {
	topics, _, _ := strings.Cut(p.AsTopicList(), "/")
	of, group, _ := strings.Cut(queue, "/")
	isList := of == "*" || isTopicList(queue)
	if list := topics + "/" + group; topics != "" && isList && p.Matches(list) {
		return list
	}
	return ""
}

// QueuePatterns returns the patterns for queues. The result is read-only.
func (r Rule) QueuePatterns() []QueuePattern { return r.queues }

// AlsoCovering returns a rule that also covers each queue for which covers is true. It lets a caller that has a broker
// add the other spellings of queues.
func (r Rule) AlsoCovering(covers func(broker.Origin) bool) Rule {
	r.alsoCovers = covers
	return r
}

// Parse reads patterns for a routing key or, after "queue:", for a queue. Its errors quote no pattern.
func Parse(patterns []string) (Rule, error) {
	var r Rule
	for i, pattern := range patterns {
		glob, isQueue := strings.CutPrefix(pattern, "queue:")
		re, err := compile(glob)
		switch {
		case err != nil && isQueue && isTopicList(glob):
			return Rule{}, fmt.Errorf("pattern %d %w", i+1, errTopicList)
		case err != nil:
			return Rule{}, fmt.Errorf("pattern %d %w", i+1, err)
		case isQueue || glob == "*":
			r.queues = append(r.queues, QueuePattern{glob, re})
		default:
			r.keys = append(r.keys, re)
		}
	}
	return r, nil
}

var errTopicList = errors.New("looks like a list or a pattern of Kafka's topics: write queue:*/GROUP for all that the group reads, " +
	"or queue:TOPIC/GROUP for each secret topic. Give other queues each in a pattern of its own")

func isTopicList(queue string) bool {
	topics, _, hasGroup := strings.Cut(queue, "/")
	return hasGroup && queuename.IsSeveralTopics(topics)
}

// compile refuses the syntax of bindings, subjects and regular expressions, which would silently match nothing.
func compile(glob string) (*regexp.Regexp, error) {
	switch {
	case glob == "":
		return nil, errors.New("is empty")
	case strings.ContainsAny(glob, `#>[]{}()|^$\!'"`):
		return nil, errors.New("has unknown syntax: write * for any run of characters, and ? for one")
	case strings.Contains(glob, ",") || strings.ContainsFunc(glob, unicode.IsSpace):
		return nil, errors.New("has a comma or a space: give each pattern separately, or write ? for that character")
	}
	re, err := regexp.Compile(`(?s)\A` + strings.NewReplacer(`\*`, `.*`, `\?`, `.`).Replace(regexp.QuoteMeta(glob)) + `\z`)
	if err != nil {
		return nil, errors.New("is not valid text")
	}
	return re, nil
}

// On reports whether the rule has a pattern.
func (r Rule) On() bool { return len(r.keys)+len(r.queues) > 0 }

// ErrKeyless says that a rule needs routing keys, and the broker has none.
var ErrKeyless = errors.New("this broker has no routing keys: give secret messages their own queue, and write queue:NAME")

// Check refuses patterns that cannot be read, or of which none can work with a driver.
func Check(patterns []string, driver any) error {
	r, err := Parse(patterns)
	if r.HasKeys() && len(r.queues) == 0 && Keyless(driver) {
		return ErrKeyless
	}
	return err
}

// HasKeys reports whether the rule has a pattern for routing keys.
func (r Rule) HasKeys() bool { return len(r.keys) > 0 }

// Covers reports whether all messages of a queue are secret.
func (r Rule) Covers(queue string) bool { return r.coversQueue(broker.Origin{Queue: queue}) }

func (r Rule) coversQueue(from broker.Origin) bool {
	matches := slices.ContainsFunc(r.queues, func(p QueuePattern) bool { return p.Matches(from.Queue) })
	return matches || r.alsoCovers != nil && r.alsoCovers(from)
}

// CoversPart reports whether queue is a list or a pattern of Kafka's topics, and one of those may be secret.
func (r Rule) CoversPart(queue string) bool {
	topics, group, _ := strings.Cut(queue, "/")
	if strings.HasPrefix(topics, "^") {
		return len(r.queues) > 0
	}
	return slices.ContainsFunc(strings.Split(topics, ","), func(topic string) bool { return r.Covers(strings.TrimSpace(topic) + "/" + group) })
}

// coversTopic is for a message from a list of Kafka's topics, whose queue is */GROUP.
func (r Rule) coversTopic(from broker.Origin) bool {
	group, listed := strings.CutPrefix(from.Queue, "*/")
	return listed && r.Covers(from.Exchange+"/"+group)
}

// Match reports whether a message with this origin and these headers is secret.
func (r Rule) Match(from broker.Origin, headers map[string]any) bool {
	return r.coversQueue(from) || r.coversTopic(from) || slices.ContainsFunc(keysOf(from, headers), func(v any) bool {
		key, _ := v.(string)
		return matchAny(r.keys, key)
	})
}

// Unchecked reports whether the rule needs a key, and the message shows none. RabbitMQ's default
// exchange shows the queue's name instead.
func (r Rule) Unchecked(from broker.Origin) bool {
	return r.HasKeys() && (from.Key == "" || from.Exchange == "" && from.Key == from.Queue)
}

func matchAny(patterns []*regexp.Regexp, name string) bool {
	return slices.ContainsFunc(patterns, func(re *regexp.Regexp) bool { return re.MatchString(name) })
}

// keysOf adds RabbitMQ's further keys, and those that a message had before a retry loop dead-lettered it.
func keysOf(from broker.Origin, headers map[string]any) []any {
	cc, _ := headers["CC"].([]any)
	keys := append([]any{from.Key}, cc...)
	deaths, _ := headers["x-death"].([]any)
	for _, death := range deaths {
		if record := tableOf(death); record["queue"] == from.Queue {
			earlier, _ := record["routing-keys"].([]any)
			keys = append(keys, earlier...)
		}
	}
	return keys
}

// tableOf also reads a client's own table type, without importing the client.
func tableOf(v any) (table map[string]any) {
	if value, plain := reflect.ValueOf(v), reflect.TypeOf(table); value.IsValid() && value.CanConvert(plain) {
		table, _ = value.Convert(plain).Interface().(map[string]any)
	}
	return table
}

// Keyless reports whether a driver's broker has no routing keys.
func Keyless(driver any) bool {
	k, says := driver.(broker.Keyless)
	return says && k.Keyless()
}
