package triage

import (
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// Place is a queue in which failed messages wait. It can be limited to the messages of some sources, which are the work
// queues in which they have failed.
type Place struct {
	// Queue is where the messages wait.
	Queue string

	// Of limits the selection to the messages of this source queue, if several sources share Queue. Empty
	// means all.
	Of string

	// Also names further sources beside Of.
	Also []string

	// ByTopic is for brokers whose queues are named TOPIC/GROUP, such as Kafka. A source TOPIC then also selects the
	// messages of each TOPIC/GROUP, and a source TOPIC/GROUP also selects the messages that name only TOPIC.
	ByTopic bool

	// Strict leaves out messages with an unknown source. Use it for a shared parked
	// queue, because they may belong to another team.
	Strict bool
}

// has reports whether m belongs to p. A message whose source is not certain belongs to p, unless p is Strict. unknown
// is true if m is left out for that reason.
func (p Place) has(m *broker.Stored) (belongs, unknown bool) {
	if p.Of == "" {
		return true, false
	}
	sources := PossibleSources(m)
	hasSourceOfPlace := slices.ContainsFunc(sources, p.includesSource)
	mayBeAnothers := len(sources) > 1 && hasSourceOfPlace // its route leads to a source of p, but also to other queues
	if len(sources) == 0 || mayBeAnothers {
		return !p.Strict, p.Strict
	}
	return hasSourceOfPlace, false
}

// includesSource reports whether source is one of the sources of p.
func (p Place) includesSource(source string) bool {
	matches := func(name string) bool {
		sharesTopic := p.ByTopic && queuename.Overlap(name, source)
		return name == source || sharesTopic
	}
	return matches(p.Of) || slices.ContainsFunc(p.Also, matches)
}

// driverSpellings returns the driver's own spelling of each queue, which is the one that messages have in their origin.
func driverSpellings(ctx context.Context, s broker.Sifter, queues []string) (names []string) {
	for _, q := range queues {
		names = append(names, broker.QueueName(ctx, s, q))
	}
	return names
}
