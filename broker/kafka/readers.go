package kafka

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// This file finds out which groups read a topic, and describes them.

// readerIndex says which groups read each topic. Kafka can only be asked the other way round.
type readerIndex struct {
	cluster *cluster

	mu      sync.Mutex
	readAt  time.Time
	byTopic map[string][]string
	err     error // why byTopic may lack groups
}

// otherGroups returns the sorted groups, other than own, that read any of the topics, as of at most a minute ago. With
// an error there may be more.
func (x *readerIndex) otherGroups(ctx context.Context, own string, topics ...string) (groups []string, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if time.Since(x.readAt) > time.Minute {
		x.read(ctx)
	}
	for _, topic := range topics {
		groups = append(groups, x.byTopic[topic]...)
	}
	slices.Sort(groups)
	return slices.DeleteFunc(slices.Compact(groups), func(group string) bool { return group == own }), x.err
}

func (x *readerIndex) read(ctx context.Context) {
	readers, err := x.cluster.allReaders(ctx)
	x.readAt = time.Now()
	x.err = err
	x.byTopic = map[string][]string{}
	for group, r := range readers {
		for _, topic := range r.topics() {
			x.byTopic[topic] = append(x.byTopic[topic], group)
		}
	}
}

// otherReaders returns a sentence for an operator that says which other groups would get the records that are replayed
// to the topic of src. See [broker.Depth].Fanout.
func (x *readerIndex) otherReaders(ctx context.Context, src source) string {
	others, err := x.otherGroups(ctx, src.group, src.topic)
	text := "copies go to topic " + src.topic + ", so every group that reads it gets them"
	switch {
	case len(others) > 0:
		return text + ", including " + nameGroups(others)
	case err != nil:
		return text + ". Holdfast could not look for other groups"
	}
	return text + ". This user sees no other group"
}

// beforeStartAdvice returns sentences about the other groups of the topics, to be shown before any advice on where a
// new group should start. A service that has the wrong name for its group would repeat or skip records by following
// that advice.
func (x *readerIndex) beforeStartAdvice(ctx context.Context, own string, topics []string) string {
	others, err := x.otherGroups(ctx, own, topics...)
	var similar, rest []string // similar names come first: a framework may add to the configured name, as NestJS does
	for _, group := range slices.DeleteFunc(others, isConsoleGroup) {
		if strings.Contains(group, own) {
			similar = append(similar, group)
		} else {
			rest = append(rest, group)
		}
	}
	var sentences []string
	if groups := slices.Concat(similar, rest); len(groups) > 0 {
		sentences = append(sentences, "These groups have offsets or members there: "+nameGroups(groups)+". If one is this service's, use that name to go on where it stopped.")
	}
	if err != nil {
		sentences = append(sentences, fmt.Sprintf("Holdfast could not look at all other groups (%v), so check the group's name first.", err))
	}
	if sentences == nil {
		return "This user sees no other group with offsets there, but Kafka hides groups that it may not describe."
	}
	return strings.Join(sentences, " ")
}

func nameGroups(groups []string) string {
	const maxNames = 20
	var names []string
	for _, group := range groups[:min(len(groups), maxNames)] {
		names = append(names, fmt.Sprintf("%.100q", group))
	}
	if len(groups) > maxNames {
		names = append(names, fmt.Sprint("and ", len(groups)-maxNames, " more"))
	}
	return strings.Join(names, ", ")
}
