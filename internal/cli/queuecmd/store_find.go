package queuecmd

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storebackend"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// watchedQueues has the names of the queues that serve watches, by broker.
type watchedQueues map[string][]string

// foundQueues are the watched queues that a name means.
type foundQueues struct {
	sources []incident.Source
	isTopic bool     // they are its groups
	doubts  []string // about the lists of topics that may include it
}

// findOne is for a command that changes a queue, so it does not take a topic for its groups.
func (f *queueFlags) findOne(ctx context.Context, d *storesession.Session, name string) (incident.Source, error) {
	found, err := f.find(ctx, d, name)
	if err != nil {
		return incident.Source{}, err
	}
	if !found.isTopic {
		return found.sources[0], nil
	}
	topic := resolve.Name{Queue: name}
	for _, in := range found.sources {
		topic.Groups = append(topic.Groups, in.Queue)
	}
	return incident.Source{}, queuesession.ChooseGroup(topic)
}

// find returns one queue, or the groups of a topic.
func (f *queueFlags) find(ctx context.Context, d *storesession.Session, name string) (foundQueues, error) {
	all, err := f.statuses(ctx, d)
	if err != nil {
		return foundQueues{}, err
	}
	watched := watchedQueues{}
	for _, s := range all {
		watched[s.Broker] = append(watched[s.Broker], s.Queue)
	}
	sources, err := watched.meantBy(ctx, d, name)
	switch {
	case err != nil:
		return foundQueues{}, err
	case len(sources) == 1:
		return foundQueues{sources: sources}, nil
	case len(sources) > 1:
		var brokers []string
		for _, in := range sources {
			brokers = append(brokers, in.Broker)
		}
		return foundQueues{}, cmdutil.Usagef("several brokers have this queue: add --on with %s", textfmt.Or(brokers))
	}
	doubts := watched.listDoubts(d, name)
	if groups := watched.groupsOf(name); len(groups) > 0 {
		return foundQueues{sources: groups, isTopic: true, doubts: doubts}, nil
	}
	if len(doubts) > 0 {
		return foundQueues{}, cmdutil.Usagef("%v\n%s", watched.notFound(name), strings.Join(doubts, "\n"))
	}
	return foundQueues{}, watched.notFound(name)
}

func (w watchedQueues) brokers() []string { return slices.Sorted(maps.Keys(w)) }

// meantBy resolves a name for each broker apart. The very name of a queue wins over another queue's second spelling.
func (w watchedQueues) meantBy(ctx context.Context, d *storesession.Session, name string) (sources []incident.Source, err error) {
	for _, brokerName := range w.brokers() {
		if slices.Contains(w[brokerName], name) {
			sources = append(sources, incident.Source{Broker: brokerName, Queue: name})
		}
	}
	if len(sources) > 0 {
		return sources, nil
	}
	names, err := storebackend.QueueNames(ctx, d.Sources)
	if err != nil {
		return nil, err
	}
	for _, brokerName := range w.brokers() {
		q, err := d.Sources.Get(ctx, incident.Source{Broker: brokerName, Queue: names.Queue(brokerName, name)})
		if err == nil {
			sources = append(sources, q.Source)
		} else if !errors.Is(err, failures.ErrNotFound) {
			return nil, err
		}
	}
	if len(sources) > 0 {
		return sources, nil
	}
	return w.meantOnOwnBroker(ctx, d, name), nil
}

// meantOnOwnBroker asks the command's broker, for a spelling that serve has not looked up.
func (w watchedQueues) meantOnOwnBroker(ctx context.Context, d *storesession.Session, name string) (sources []incident.Source) {
	if !d.JSON() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, listWithin)
		defer cancel()
	}
	queue := name
	_ = d.WithBroker(ctx, false, func(b app.Broker) (err error) { // without an answer, the name means only itself
		queue, err = resolve.Queue(ctx, b, name)
		return err
	})
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		d.Warnf("the broker did not answer within %v, so other spellings of this name were not checked", listWithin)
	}
	for _, brokerName := range w.brokers() {
		if slices.Contains(w[brokerName], queue) && !isOtherBroker(d, brokerName) {
			sources = append(sources, incident.Source{Broker: brokerName, Queue: queue})
		}
	}
	return sources
}

// isOtherBroker reports whether the store shows that one of serve's brokers is not the command's own.
func isOtherBroker(d *storesession.Session, brokerName string) bool {
	return slices.ContainsFunc(d.Snapshot.Places, func(p failures.Place) bool {
		return p.Broker == brokerName && d.Scope.Match(p) == queues.OtherBroker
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

// listDoubts names Kafka's queues */GROUP that name may be a part of. The store does not know their topics.
func (w watchedQueues) listDoubts(d *storesession.Session, name string) (doubts []string) {
	for _, brokerName := range w.brokers() {
		for _, queue := range w[brokerName] {
			if resolve.TopicInList(name, queue) != "" {
				command := d.Command("queue "+textfmt.ShellWord(queue), "")
				doubts = append(doubts, render.Printable(resolve.ListDoubt(name, queue)+": "+command))
			}
		}
	}
	return doubts
}

func (w watchedQueues) notFound(name string) error {
	if similar := resolve.Similar(name, slices.Concat(slices.Collect(maps.Values(w))...)); len(similar) > 0 {
		mistyped := &resolve.MistypedError{Name: name, Similar: similar}
		return cmdutil.Usagef("%s", render.Printable(mistyped.Error()))
	}
	return cmdutil.Usagef("serve watches no such queue of yours: holdfast queue lists them")
}
