// Package secretnames applies the queue patterns of the setting sensitive_keys to the other spellings of a queue. That
// setting is a rule that says which messages have secrets, and so must be hidden from people or deleted.
//
// A rule says queue:shop/orders, as the program does, but on SQS the failed messages say shop-orders. Only the broker
// can tell whether those are one queue. So a [Matcher] first guesses from the text which spellings could be meant, and
// then has [resolve.Queue] confirm each. That returns the resolved name, which is the same for all spellings of a
// queue. A queue that resembles no pattern costs no request.
//
// On Kafka, a group that reads a list of topics is one queue, */GROUP. A pattern that names such a list covers that
// queue. A pattern cannot have a comma, so it writes the list a,b/GROUP as a?b/GROUP.
package secretnames

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
)

// lookupTimeout bounds one question to the broker.
const lookupTimeout = 10 * time.Second

// Match says how a rule covers a queue. It is zero if the rule does not.
type Match struct {
	// Spelling is the name of the queue that the rule matches.
	Spelling string

	// Exact is true if the rule names this very queue. Only then may its messages be deleted. A wildcard may reach
	// further than its author knew, so the messages that it matches by another spelling are only hidden.
	Exact bool
}

// Matcher applies a rule on one broker. It remembers each answer, also a failure, so make a new one for each piece of
// work. It is safe for concurrent use.
type Matcher struct {
	patterns []sensitive.QueuePattern
	driver   broker.Driver
	known    func() resolve.Known

	mu      sync.Mutex
	answers map[string]answer // by the name that was looked up
}

type answer struct {
	queue string
	err   error
}

// New returns a matcher. If the driver
// is nil, or has one name for each queue, the matcher matches nothing: the rule itself is then enough.
func New(rule sensitive.Rule, driver broker.Driver) *Matcher {
	m := &Matcher{driver: driver, answers: map[string]answer{}}
	m.known = sync.OnceValue(func() resolve.Known { return resolve.NewKnown(driver) })
	if HasSpellings(driver) {
		m.patterns = rule.QueuePatterns()
	}
	return m
}

// HasSpellings reports whether a driver accepts several names for one queue.
func HasSpellings(driver broker.Driver) bool {
	tools := broker.ToolsOf(driver)
	return tools.ResolveQueue != nil || tools.QueueName != nil
}

// Widen returns a rule that also covers the other spellings on this broker, and a queue whose name could not be looked
// up. Use it to hide and to refuse, but never to delete. It asks the broker when it is applied, as long as ctx lasts.
func Widen(ctx context.Context, rule sensitive.Rule, driver broker.Driver) sensitive.Rule {
	m := New(rule, driver)
	if len(m.patterns) == 0 {
		return rule
	}
	return rule.AlsoCovering(func(from broker.Origin) bool {
		match, err := m.Match(ctx, from)
		return err != nil || match != Match{}
	})
}

// KnownQueues returns the resolved names of the queues that the rule matches in any known spelling. known has the
// spellings that the monitoring server has looked up on one broker, and stored.
func KnownQueues(rule sensitive.Rule, known resolve.Known) map[string]bool {
	queues := map[string]bool{}
	for spelling, queue := range known.Resolved {
		serviceName := known.ServiceName(queue)
		matches := func(p sensitive.QueuePattern) bool {
			return p.Matches(spelling) && !isWrongGuess(p, spelling, serviceName)
		}
		if slices.ContainsFunc(rule.QueuePatterns(), matches) || rule.Covers(queue) {
			queues[queue] = true
		}
	}
	for _, p := range rule.QueuePatterns() {
		// The pattern names a list of topics with a group, and this broker resolves such lists to */GROUP.
		if list := p.AsTopicList(); list != "" && known.HasLists {
			_, group, _ := strings.Cut(list, "/")
			queues["*/"+group] = true
		}
	}
	return queues
}

// isWrongGuess reports whether a wildcard matches a spelling only by a dot that the queue's service does not write, as
// auth.* matches auth.audit for auth_audit. If the service's name is not known, every spelling counts.
func isWrongGuess(p sensitive.QueuePattern, spelling, serviceName string) bool {
	return serviceName != "" && !p.IsExact() && strings.Contains(spelling, ".") && !p.Matches(serviceName)
}

// WidenByTable is [Widen] for a reader without a broker. It takes the spellings from names, which has the stored
// answers for each broker.
func WidenByTable(rule sensitive.Rule, names resolve.Table) sensitive.Rule {
	queues := map[string]bool{}
	hasLists := false
	for _, known := range names {
		hasLists = hasLists || known.HasLists
		covered := KnownQueues(rule, known)
		maps.Copy(queues, covered)
		for spelling, queue := range known.Resolved {
			queues[spelling] = queues[spelling] || covered[queue] // each spelling of a covered queue is covered too
		}
	}
	return rule.AlsoCovering(func(from broker.Origin) bool {
		if queues[from.Queue] {
			return true
		}
		// The table cannot have every way to write a list of topics, so lists are matched by their group.
		matchesList := func(p sensitive.QueuePattern) bool { return p.MatchesListOf(from.Queue) != "" }
		return hasLists && slices.ContainsFunc(rule.QueuePatterns(), matchesList)
	})
}

// MayCover reports whether a lookup on the broker could find that the rule covers a queue. It makes no request, and is
// false for a driver that has no such lookup.
func MayCover(rule sensitive.Rule, driver broker.Driver, queue string) bool {
	looksUp := broker.ToolsOf(driver).ResolveQueue != nil
	return looksUp && slices.ContainsFunc(rule.QueuePatterns(), func(p sensitive.QueuePattern) bool {
		return len(candidates(p, broker.Origin{Queue: queue})) > 0 || matchesAnyAddress(p, queue)
	})
}

// Match returns the strongest match with the queue of any of the origins: an exact one, if there is one. An origin is
// the queue, exchange and key with which a message arrived. An error means that a name could not be looked up, so the
// messages may be secret.
func (m *Matcher) Match(ctx context.Context, origins ...broker.Origin) (strongest Match, failure error) {
	for _, from := range origins {
		for _, p := range m.patterns {
			match, err := m.matchPattern(ctx, p, from)
			switch {
			case match.Exact:
				return match, nil
			case err != nil:
				failure = err
			case match.Spelling != "":
				strongest = match
			}
		}
	}
	return strongest, failure
}

// matchPattern matches one pattern with the queue that a message came from. It first tries the two cases that need no
// request.
func (m *Matcher) matchPattern(ctx context.Context, p sensitive.QueuePattern, from broker.Origin) (Match, error) {
	if from.Queue == "" {
		return Match{}, nil
	}
	// An address is an ARN, a URL or the like. SQS and Pub/Sub have those, and both are Keyless (without routing keys).
	if broker.TraitsOf(m.driver).Keyless && matchesAnyAddress(p, from.Queue) {
		return Match{Spelling: p.Text}, nil
	}
	// The pattern names a list of topics with the queue's group, and the driver has such lists, as Kafka's does.
	if list := p.MatchesListOf(from.Queue); list != "" && m.known().HasLists {
		return Match{Spelling: list}, nil
	}
	for _, spelling := range candidates(p, from) {
		isSame, err := m.isSameQueue(ctx, spelling, from.Queue)
		switch {
		case isSame && isWrongGuess(p, spelling, m.known().ServiceName(from.Queue)): // try the next
		case isSame:
			return Match{Spelling: spelling, Exact: p.IsExact()}, nil
		case errors.Is(err, broker.ErrConfig) && lastPart(spelling) == spelling:
			// The broker refuses a name without a topic or stream if several queues have it. It may mean this one.
			return Match{Spelling: spelling}, nil
		case err != nil && !resolve.IsRefusal(err):
			// The lookup has failed. A refusal is an answer instead: this spelling is not the queue, so try the next.
			return Match{}, fmt.Errorf("looking up whether sensitive_keys means the queue %.200s: %w", from.Queue, err)
		}
	}
	return Match{}, nil
}

// isSameQueue resolves both names, because a consumer or a setting may spell the queue in any way too.
func (m *Matcher) isSameQueue(ctx context.Context, spelling, queue string) (bool, error) {
	meant, err := m.resolve(ctx, spelling)
	if err != nil {
		return false, err
	}
	if meant == queue {
		return true, nil
	}
	resolved, err := m.resolve(ctx, queue)
	return err == nil && meant == resolved, err
}

// resolve looks a name up once. It holds the lock during the request, so that concurrent callers do not repeat it.
func (m *Matcher) resolve(ctx context.Context, name string) (string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	a, known := m.answers[name]
	if !known {
		ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
		defer cancel()
		a.queue, a.err = resolve.Queue(ctx, m.driver, name)
		m.answers[name] = a
	}
	return a.queue, a.err
}

// candidates returns the names that a pattern matches, and that some broker could take for the origin's queue.
func candidates(p sensitive.QueuePattern, from broker.Origin) []string {
	if p.IsExact() {
		if shortName(p.Text) == shortName(from.Queue) || sqsName(p.Text) == sqsName(from.Queue) {
			return []string{p.Text}
		}
		return nil
	}
	// A pattern with wildcards cannot be looked up. So list the queue's possible spellings, and keep those that match.
	name := lastPart(from.Queue)
	withDots := strings.ReplaceAll(name, "_", ".") // undoes shortName
	all := []string{name, withDots, sqsName(from.Queue)}
	for i, r := range name { // On SQS, any one of the dashes may replace a slash.
		if r == '-' {
			all = append(all, name[:i]+"/"+name[i+1:])
		}
	}
	if from.Exchange != "" { // On Pub/Sub that is the topic, and TOPIC/SUBSCRIPTION is a valid name.
		all = append(all, from.Exchange+"/"+name)
	}
	// Also try the queue's name behind the pattern's own topic, stream, project or account: for the pattern shop/* and
	// the queue orders, try shop/orders. If the origin names a topic, that one was tried above, and no other is.
	prefix := strings.TrimSuffix(p.Text, lastPart(p.Text))
	if !hasWildcard(prefix) && (resolve.IsAddress(prefix) || from.Exchange == "") {
		all = append(all, prefix+name, prefix+sqsName(from.Queue))
	}
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(spelling string) bool { return !p.Matches(spelling) })
}

// matchesAnyAddress matches a queue with a pattern whose address has wildcards, such as arn:aws:sqs:*:*:invites. No
// name can be built from such a pattern for the broker to confirm, so only its last part is compared.
func matchesAnyAddress(p sensitive.QueuePattern, queue string) bool {
	prefix := strings.TrimSuffix(p.Text, lastPart(p.Text))
	if !resolve.IsAddress(prefix) || !hasWildcard(prefix) {
		return false
	}
	return p.Matches(prefix+lastPart(queue)) || p.Matches(prefix+sqsName(queue))
}

func hasWildcard(text string) bool { return strings.ContainsAny(text, "*?") }

// lastPart is a name without its topic, stream, project or account.
func lastPart(name string) string { return name[strings.LastIndexAny(name, "/:")+1:] }

// shortName is lastPart with underscores for dots, as Holdfast's embedded broker (a NATS server) writes names.
func shortName(name string) string { return strings.ReplaceAll(lastPart(name), ".", "_") }

// sqsName is the name that a queue would have on SQS, where shop/orders becomes shop-orders.
func sqsName(name string) string {
	if resolve.IsAddress(name) {
		return lastPart(name)
	}
	return strings.Replace(name, "/", "-", 1)
}
