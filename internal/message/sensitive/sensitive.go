// Package sensitive recognises secret messages: those that carry a credential, such as the token of a password reset.
// The user names them in the setting sensitive_keys. Holdfast then discards such a message where it would otherwise
// keep it for operators, and hides its errors.
//
// A [Rule] goes by a message's routing key or queue, because its body may be unreadable. Consumers and the failure
// store share it. mark.go records on a message that it is secret, for readers that lack the rule.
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
)

// A Kafka queue is written TOPIC/GROUP, and in place of TOPIC it may have a list (a,b) or a regular expression (^a.*).
// The failed messages of such a queue name it */GROUP, and have their topic in the origin's Exchange.

// Refusal is the reason that a replay gives for not sending a secret message.
const Refusal = "it matches sensitive_keys, so it is never sent again: discard it"

// Rule says which messages are secret, by patterns for their routing keys and their queues. The zero value matches
// nothing.
type Rule struct {
	keys   []*regexp.Regexp
	queues []QueuePattern
	texts  []string // the patterns as they were written

	alsoCovers func(broker.Origin) bool // see [Rule.AlsoCovering]; may be nil
}

// Parse reads patterns for a routing key or, after "queue:", for a queue. * matches any run of characters, and ?
// matches one. Its errors give the number of a pattern, and do not quote it.
func Parse(patterns []string) (Rule, error) {
	r := Rule{texts: slices.Clone(patterns)}
	for i, pattern := range patterns {
		glob, isQueue := strings.CutPrefix(pattern, "queue:")
		re, err := compile(glob)
		switch {
		case err != nil && isQueue && isTopicList(glob):
			return Rule{}, fmt.Errorf("pattern %d %w", i+1, errTopicList)
		case err != nil:
			return Rule{}, fmt.Errorf("pattern %d %w", i+1, err)
		case isQueue || glob == "*": // as a pattern for queues, a bare * also works on a broker without routing keys
			r.queues = append(r.queues, QueuePattern{glob, re})
		default:
			r.keys = append(r.keys, re)
		}
	}
	return r, nil
}

var errTopicList = errors.New("looks like a list or a pattern of Kafka's topics: write queue:*/GROUP for all that the group reads, " +
	"or queue:TOPIC/GROUP for each secret topic. Give other queues each in a pattern of its own")

// compile turns a pattern into a regular expression. It refuses the syntax of other kinds of pattern, such as
// RabbitMQ's #, NATS's > and the ^ of a regular expression, because a pattern with those would silently match nothing.
func compile(glob string) (*regexp.Regexp, error) {
	switch {
	case glob == "":
		return nil, errors.New("is empty")
	case strings.ContainsAny(glob, `#>[]{}()|^$\!'"`):
		return nil, errors.New("has unknown syntax: write * for any run of characters, and ? for one")
	case strings.Contains(glob, ",") || strings.ContainsFunc(glob, unicode.IsSpace):
		return nil, errors.New("has a comma or a space: give each pattern separately, or write ? for that character")
	}
	expr := strings.NewReplacer(`\*`, `.*`, `\?`, `.`).Replace(regexp.QuoteMeta(glob))
	// The pattern must match the whole name, and a wildcard matches line feeds too.
	re, err := regexp.Compile(`(?s)\A` + expr + `\z`)
	if err != nil {
		return nil, errors.New("is not valid text")
	}
	return re, nil
}

// QueuePatterns returns the patterns for queues. The result is read-only.
func (r Rule) QueuePatterns() []QueuePattern { return r.queues }

// AlsoCovering returns a rule that also covers each queue for which covers is true. One queue may have several
// spellings, such as its name and its ARN, and a caller that can ask the broker adds them this way.
func (r Rule) AlsoCovering(covers func(broker.Origin) bool) Rule {
	r.alsoCovers = covers
	return r
}

// Includes reports whether the rule does at least what pattern does, as invite.* does for invite.sent. hasSpellings says
// that queues may have several names. Only an exact name then deletes by another spelling, so no wildcard replaces one.
func (r Rule) Includes(pattern string, hasSpellings bool) bool {
	glob, isQueue := strings.CutPrefix(pattern, "queue:")
	needsSameText := isQueue && hasSpellings && !strings.ContainsAny(glob, "*?")
	return slices.ContainsFunc(r.texts, func(own string) bool {
		ownGlob, ownIsQueue := strings.CutPrefix(own, "queue:")
		if own == pattern || ownGlob == "*" {
			return true
		}
		// The other pattern is matched as a text, in which only a * can stand for a *.
		expr := strings.NewReplacer(`\*`, `.*`, `\?`, `[^*]`).Replace(regexp.QuoteMeta(ownGlob))
		isWider, _ := regexp.MatchString(`(?s)\A`+expr+`\z`, glob) // Parse has checked the pattern
		return isWider && ownIsQueue == isQueue && !needsSameText
	})
}

// On reports whether the rule has a pattern.
func (r Rule) On() bool { return len(r.keys)+len(r.queues) > 0 }

// ErrKeyless says that a rule needs routing keys, and the broker has none.
var ErrKeyless = errors.New("this broker has no routing keys: give secret messages their own queue, and write queue:NAME")

// Check returns an error if a pattern is invalid. It returns [ErrKeyless] if all patterns are for routing keys, and the
// driver's broker has none.
func Check(patterns []string, driver broker.Driver) error {
	r, err := Parse(patterns) // after an error, r is empty
	if r.HasKeys() && len(r.queues) == 0 && broker.TraitsOf(driver).Keyless {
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
	if matches {
		return true
	}
	return r.alsoCovers != nil && r.alsoCovers(from)
}

// CoversPart reports whether a Kafka queue may include a topic that the rule covers. For a regular expression, whose
// topics are unknown, any pattern for queues counts.
func (r Rule) CoversPart(queue string) bool {
	topics, group, _ := strings.Cut(queue, "/")
	if strings.HasPrefix(topics, "^") {
		return len(r.queues) > 0
	}
	return slices.ContainsFunc(strings.Split(topics, ","), func(topic string) bool { return r.Covers(strings.TrimSpace(topic) + "/" + group) })
}

// coversTopic handles a message from a Kafka queue of several topics, which gives its queue as */GROUP. It reports
// whether the rule covers TOPIC/GROUP for the message's own topic.
func (r Rule) coversTopic(from broker.Origin) bool {
	group, fromSeveralTopics := strings.CutPrefix(from.Queue, "*/")
	return fromSeveralTopics && r.Covers(from.Exchange+"/"+group)
}

// Match reports whether a message with this origin and these headers is secret.
func (r Rule) Match(from broker.Origin, headers map[string]any) bool {
	if r.coversQueue(from) || r.coversTopic(from) {
		return true
	}
	return slices.ContainsFunc(keysOf(from, headers), func(v any) bool {
		key, _ := v.(string)
		return matchAny(r.keys, key)
	})
}

// Unchecked reports whether the rule has patterns for routing keys, but the message has no key to compare. That
// includes a message from RabbitMQ's default exchange, whose key is just the queue's name.
func (r Rule) Unchecked(from broker.Origin) bool {
	viaDefaultExchange := from.Exchange == "" && from.Key == from.Queue
	return r.HasKeys() && (from.Key == "" || viaDefaultExchange)
}

func matchAny(patterns []*regexp.Regexp, name string) bool {
	return slices.ContainsFunc(patterns, func(re *regexp.Regexp) bool { return re.MatchString(name) })
}

// keysOf returns the routing keys of a message. On RabbitMQ these include the keys in the header CC, and those that
// x-death records for the message's queue, since a retry loop may have changed the key when it dead-lettered the
// message.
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

// tableOf returns v as a map, or nil. It also converts a client's own table type, such as amqp.Table, without importing
// that client.
func tableOf(v any) (table map[string]any) {
	value := reflect.ValueOf(v)
	plain := reflect.TypeFor[map[string]any]()
	if value.IsValid() && value.CanConvert(plain) {
		table, _ = value.Convert(plain).Interface().(map[string]any)
	}
	return table
}
