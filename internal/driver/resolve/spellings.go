package resolve

// Most brokers accept several spellings of one queue, of which Holdfast stores one, the resolved name. Some code that
// compares names cannot ask a broker: a search in the failure store, or a check of which queues a team or a user may
// see. It runs inside a database transaction, or on a machine that has no login for the broker. So serve, the
// monitoring server, resolves the spellings of the queues that it knows in advance, and keeps the answers in that
// database.

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// Spellings returns the resolved name for name, and the other names that [Queue] resolves to it. It may return some
// with an error.
func Spellings(ctx context.Context, driver broker.Driver, name string) (queue string, others []string, err error) {
	queue, err = Queue(ctx, driver, name)
	if err != nil {
		return name, nil, err
	}
	if queue != name {
		others = append(others, name)
	}
	if driver.Tools().OtherSpellings == nil {
		return queue, others, nil
	}
	candidates, err := driver.Tools().OtherSpellings(ctx, queue)
	for _, candidate := range candidates {
		resolved, lookupErr := Queue(ctx, driver, candidate)
		switch {
		case lookupErr != nil && !IsRefusal(lookupErr):
			err = errors.Join(err, lookupErr)
		case resolved == queue && candidate != queue && candidate != name:
			others = append(others, candidate)
		}
	}
	return queue, others, err
}

// IsRefusal reports whether an error of [Queue] is the broker's answer that a consumer could not use the name.
func IsRefusal(err error) bool {
	return errors.Is(err, broker.ErrMismatch) || errors.Is(err, broker.ErrConfig)
}

// Known is what serve has found out about the names on one broker. The names of its fields are stored as JSON.
type Known struct {
	// Resolved has the resolved name for each other spelling.
	Resolved map[string]string `json:"resolved,omitempty"`

	// HasTopics says that the broker's queues are named TOPIC/GROUP, and can be listed.
	HasTopics bool `json:"has_topics,omitempty"`

	// HasLists says that the broker is like Kafka, where a list or a pattern of topics with a group resolves to
	// */GROUP. Resolved could never have all such spellings.
	HasLists bool `json:"has_lists,omitempty"`

	// MatchesSpellings says that a pattern also matches a queue's other spellings. Release 0.0.10 has stored false, and
	// its store keeps that rule until a server has checked that the new one shortens no queue's retention. If such a
	// release drops this field or the next two during a rolling deploy, the newer server's next poll writes them again.
	MatchesSpellings bool `json:"matches_spellings,omitempty"`

	// HasPlainNames says that the broker is the embedded one. There a service may name just the consumer of
	// STREAM/CONSUMER, and write a dot for any of its underscores.
	HasPlainNames bool `json:"has_plain_names,omitempty"`

	// ServiceNames has the names that services are known to use on such a broker: see [broker.Tools].
	ServiceNames map[string]string `json:"service_names,omitempty"`

	byQueue map[string][]string // Resolved the other way round; only [Table.Add] sets it
}

// NewKnown returns what is known of a broker before any name is looked up.
func NewKnown(driver broker.Driver) Known {
	tools := broker.ToolsOf(driver)
	known := Known{
		Resolved: map[string]string{}, HasTopics: HasTopics(driver), HasLists: tools.ListsReading != nil,
		MatchesSpellings: tools.OtherSpellings != nil, HasPlainNames: broker.TraitsOf(driver).Embedded,
	}
	if tools.ServiceNames != nil {
		known.ServiceNames = tools.ServiceNames()
	}
	return known
}

// ServiceName returns the name that the service of the queue STREAM/CONSUMER uses for its consumer, or "" if that is not
// known. A suffix such as .parked stays.
func (k Known) ServiceName(queue string) string {
	source, _, _ := strings.Cut(queue, ".")
	_, consumer, _ := strings.Cut(source, "/")
	name := cmp.Or(k.ServiceNames[source], k.ServiceNames[consumer])
	if name == "" {
		return ""
	}
	return name + queue[len(source):]
}

// Table has what is known of each broker, by the broker's name. In a nil table, each name means only itself.
type Table map[string]Known

// Add reads the stored form of a [Known].
func (t Table) Add(brokerName, stored string) error {
	var known Known
	err := json.Unmarshal([]byte(stored), &known)
	known.byQueue = invert(known.Resolved)
	t[brokerName] = known
	return err
}

// Updated returns the table's spellings for a broker, with what its driver says about its kind and its services' names,
// and reports whether that differs from the table. The result shares Resolved with the table. A nil driver
// changes nothing.
func (t Table) Updated(brokerName string, driver broker.Driver) (_ Known, changed bool) {
	was := t[brokerName]
	if driver == nil {
		return was, false
	}
	now := NewKnown(driver)
	now.Resolved, now.byQueue = was.Resolved, was.byQueue
	names := map[string]string{} // another serve's file may list names that this one's lacks
	maps.Copy(names, was.ServiceNames)
	maps.Copy(names, now.ServiceNames)
	now.ServiceNames = names
	return now, now.kind() != was.kind() || !maps.Equal(names, was.ServiceNames)
}

// WithResolved returns a copy with other spellings.
func (k Known) WithResolved(resolved map[string]string) Known {
	k.Resolved, k.byQueue = resolved, nil
	return k
}

func (k Known) kind() [4]bool {
	return [...]bool{k.HasTopics, k.HasLists, k.MatchesSpellings, k.HasPlainNames}
}

// Queue returns the resolved name without a request to the broker. A spelling that the table does not know is returned
// as it is.
func (t Table) Queue(brokerName, name string) string {
	known := t[brokerName]
	if queue, found := known.Resolved[name]; found {
		return queue
	}
	topics, group, isGroup := strings.Cut(name, "/")
	if known.HasLists && isGroup && queuename.IsSeveralTopics(topics) {
		return "*/" + group
	}
	return name
}

// Means reports whether name and queue are spellings of one queue of that broker. A topic never means one of its
// consumer groups here.
func (t Table) Means(brokerName, name, queue string) bool {
	return t.Queue(brokerName, name) == t.Queue(brokerName, queue)
}

// Groups returns those of the queues that are named TOPIC/GROUP for this topic, without a request to the broker. If one
// of the queues has the topic's very name, as when a dead letter names no group, the name means only that queue, and
// the result is nil. It is also nil on a broker without topics, and for a name like that of a dead-letter queue.
func (t Table) Groups(brokerName, topic string, queues []string) []string {
	if !t[brokerName].HasTopics || !mayBeWorkTopic(topic) || slices.Contains(queues, topic) {
		return nil
	}
	return GroupsAmong(queues, topic)
}
