package queuecmd

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// This file finds the queue that a typed name means, among those that holdfast serve watches. serve may watch several
// brokers, and a queue may have several spellings. On a broker with topics, a queue is TOPIC/GROUP, and the user may
// type just the topic.

// watchedQueues has the names of the queues that serve watches, by broker.
type watchedQueues map[string][]string

// foundQueues are the watched queues that a name means.
type foundQueues struct {
	sources  []incident.Source
	isTopic  bool     // the name is a topic's, and sources are its consumer groups
	warnings []string // about Kafka groups that may read this topic among others
}

// findOne returns the queue that a command is to change. It refuses a topic, and lists its groups instead.
func (f *queueFlags) findOne(ctx context.Context, store *storesession.Session, name string) (incident.Source, error) {
	found, err := f.find(ctx, store, name)
	if err != nil {
		return incident.Source{}, err
	}
	if !found.isTopic {
		return found.sources[0], nil
	}
	topic := resolve.Name{Queue: name}
	for _, group := range found.sources {
		topic.Groups = append(topic.Groups, group.Queue)
	}
	return incident.Source{}, queuesession.ChooseGroup(topic)
}

// find returns one queue, or the groups of a topic.
func (f *queueFlags) find(ctx context.Context, store *storesession.Session, name string) (foundQueues, error) {
	all, err := f.statuses(ctx, store)
	if err != nil {
		return foundQueues{}, err
	}
	watched := watchedQueues{}
	for _, s := range all {
		watched[s.Broker] = append(watched[s.Broker], s.Queue)
	}
	sources, err := watched.meantBy(ctx, store, name)
	switch {
	case err != nil:
		return foundQueues{}, err
	case len(sources) == 1:
		return foundQueues{sources: sources}, nil
	case len(sources) > 1:
		var brokers []string
		for _, queue := range sources {
			brokers = append(brokers, queue.Broker)
		}
		return foundQueues{}, cmdutil.Usagef("several brokers have this queue: add --on with %s", textfmt.Or(brokers))
	}
	warnings := watched.topicListWarnings(store, name)
	if groups := watched.groupsOf(name); len(groups) > 0 {
		return foundQueues{sources: groups, isTopic: true, warnings: warnings}, nil
	}
	if len(warnings) > 0 {
		return foundQueues{}, cmdutil.Usagef("%v\n%s", watched.notFound(name), strings.Join(warnings, "\n"))
	}
	return foundQueues{}, watched.notFound(name)
}

func (w watchedQueues) brokers() []string { return slices.Sorted(maps.Keys(w)) }

// meantBy returns the queue that name means on each broker. It tries the exact name, then the spellings that serve has
// stored, and last the command's own broker. So a queue's real name wins over another queue's second spelling.
func (w watchedQueues) meantBy(ctx context.Context, store *storesession.Session, name string) (sources []incident.Source, err error) {
	for _, brokerName := range w.brokers() {
		if slices.Contains(w[brokerName], name) {
			sources = append(sources, incident.Source{Broker: brokerName, Queue: name})
		}
	}
	if len(sources) > 0 {
		return sources, nil
	}
	names, err := storebackend.QueueNames(ctx, store.Sources)
	if err != nil {
		return nil, err
	}
	for _, brokerName := range w.brokers() {
		q, err := store.Sources.Get(ctx, incident.Source{Broker: brokerName, Queue: names.Queue(brokerName, name)})
		if err == nil {
			sources = append(sources, q.Source)
		} else if !errors.Is(err, failures.ErrNotFound) {
			return nil, err
		}
	}
	if len(sources) > 0 {
		return sources, nil
	}
	return w.meantOnCommandsBroker(ctx, store, name), nil
}

// meantOnCommandsBroker asks the command's broker what name means, since serve may not have looked up that spelling. A
// person gets an answer within listWithin, and a script that asks for JSON waits.
func (w watchedQueues) meantOnCommandsBroker(ctx context.Context, store *storesession.Session, name string) (sources []incident.Source) {
	if !store.JSON() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, listWithin)
		defer cancel()
	}
	queue := name
	_ = store.WithBroker(ctx, false, func(b app.Broker) (err error) { // Without a broker, the name means only itself.
		queue, err = resolve.Queue(ctx, b, name)
		return err
	})
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		store.Warnf("the broker did not answer within %v, so other spellings of this name were not checked", listWithin)
	}
	for _, brokerName := range w.brokers() {
		if slices.Contains(w[brokerName], queue) && !isOtherBroker(store, brokerName) {
			sources = append(sources, incident.Source{Broker: brokerName, Queue: queue})
		}
	}
	return sources
}

// isOtherBroker reports whether the store shows that one of serve's brokers is not the command's own.
func isOtherBroker(store *storesession.Session, brokerName string) bool {
	return slices.ContainsFunc(store.Snapshot.Places, func(p failures.Place) bool {
		return p.Broker == brokerName && store.Scope.Match(p) == queues.OtherBroker
	})
}

func (w watchedQueues) groupsOf(topic string) (groups []incident.Source) {
	for _, brokerName := range w.brokers() {
		for _, group := range resolve.GroupsAmong(w[brokerName], topic) {
			groups = append(groups, incident.Source{Broker: brokerName, Queue: group})
		}
	}
	return groups
}

// topicListWarnings returns a warning for each watched queue */GROUP that may include the topic in name. On Kafka, that
// is the queue of a group which reads a list or a pattern of topics. The store does not know which topics those are.
func (w watchedQueues) topicListWarnings(store *storesession.Session, name string) (warnings []string) {
	for _, brokerName := range w.brokers() {
		for _, queue := range w[brokerName] {
			if resolve.TopicInList(name, queue) != "" {
				command := store.Command("queue "+textfmt.ShellWord(queue), "")
				warnings = append(warnings, render.Printable(resolve.ListDoubt(name, queue)+": "+command))
			}
		}
	}
	return warnings
}

func (w watchedQueues) notFound(name string) error {
	if similar := resolve.Similar(name, slices.Concat(slices.Collect(maps.Values(w))...)); len(similar) > 0 {
		mistyped := &resolve.MistypedError{Name: name, Similar: similar}
		return cmdutil.Usagef("%s", render.Printable(mistyped.Error()))
	}
	return cmdutil.Usagef("serve watches no such queue of yours: holdfast queue lists them")
}
