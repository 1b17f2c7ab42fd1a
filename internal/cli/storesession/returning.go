package storesession

import (
	"context"
	"errors"
	"net/url"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/storebackend"
	"github.com/holdfast-mq/holdfast/internal/operations/returning"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/teams"
)

// SearchReturning searches the held and retrying messages: through the console, or else on the command's broker.
func (d *Session) SearchReturning(ctx context.Context, f failures.Filter) *returning.Matches {
	if d.api == nil {
		return d.searchBroker(ctx, f)
	}
	var list struct {
		Returning *returning.Matches `json:"returning"`
	}
	if err := d.api.Get(ctx, "messages", url.Values{"q": {string(f)}, "size": {"1"}}, &list); err != nil {
		return returning.Unsearched(err.Error())
	}
	if list.Returning == nil {
		return returning.Unsearched("the console runs an older Holdfast")
	}
	return list.Returning
}

func (d *Session) searchBroker(ctx context.Context, f failures.Filter) (found *returning.Matches) {
	at := d.FlagOrEnv(d.BrokerURL, cmdutil.BrokerVariables)
	same := func(p failures.Place) bool { return d.Scope.Match(p) == queues.SameBroker }
	i := slices.IndexFunc(d.Snapshot.Places, same)
	if i < 0 {
		return returning.Unsearched("run holdfast login, or set HOLDFAST_BROKER to serve's broker")
	}
	if strings.HasPrefix(at, "embedded:") && !d.Snapshot.Served { // opening it would start a server
		return returning.Unsearched("the embedded broker does not run")
	}
	ctx, cancel := context.WithTimeout(ctx, 2*returning.Timeout)
	defer cancel()
	name := d.Snapshot.Places[i].Broker
	err := d.WithBroker(ctx, false, func(b app.Broker) error {
		sources, err := d.returningSources(ctx, b, at, name)
		found = returning.Search(ctx, f, &d.Snapshot.Policy, sources)
		if err != nil {
			found.NotSearched = append(found.NotSearched, "queues that could not be listed")
		}
		return nil
	})
	if err != nil {
		return returning.Unsearched(err.Error())
	}
	if slices.ContainsFunc(d.Snapshot.Places, func(p failures.Place) bool { return p.Broker != name && p.Drained }) {
		found.NotSearched = append(found.NotSearched, "held and retrying messages on other brokers (run holdfast login)")
	}
	return found
}

// returningSources returns the queues on the command's broker that park in the store. It may return some with an error.
func (d *Session) returningSources(ctx context.Context, b app.Broker, at, brokerName string) (all []returning.Source, err error) {
	common := returning.Source{Broker: brokerName, Driver: b, Bodies: true, Counted: map[string]int{}}
	catalog := app.NewCatalog(b, at, func(ctx context.Context) ([]queues.FailureQueue, error) {
		listed, err := d.listRabbitMQ(ctx, at)
		for _, q := range listed {
			common.Listed = append(common.Listed, q.Name)
			common.Counted[q.Name] = q.Messages
		}
		return listed, err
	})
	var known []queues.FailureQueue
	if !catalog.CostlyList {
		known, err = catalog.Known(ctx)
	}
	spellings, unread := storebackend.QueueNames(ctx, d.Sources)
	err = errors.Join(err, unread)
	var index teams.Index
	for _, team := range d.Snapshot.Policy.Teams {
		_ = index.Add(team.Name, string(team.Owns)) // the store has checked them
	}
	names, complete := d.sourceNames(b, brokerName, known)
	for _, name := range names {
		source := common
		source.Queue = name
		source.Names = spellings
		source.Team = index.Of(spellings, brokerName, name)
		all = append(all, source)
	}
	if !complete {
		return all, queues.ErrNoList
	}
	return all, err
}

// sourceNames is not complete if nothing says whose a parked queue is, as when its name has a hash.
func (d *Session) sourceNames(b app.Broker, brokerName string, known []queues.FailureQueue) (names []string, complete bool) {
	complete = true
	for _, p := range d.Snapshot.Places {
		if p.Broker != brokerName {
			continue
		}
		var q queues.FailureQueue
		if i := slices.IndexFunc(known, func(q queues.FailureQueue) bool { return q.Name == p.Queue }); i >= 0 {
			q = known[i]
		}
		sources := slices.Concat(q.Sources, []string{queues.ParkedSource(b, p.Queue)})
		for _, backlog := range d.Snapshot.Backlogs {
			if backlog.Broker == brokerName && backlog.Place == p.Queue {
				sources = append(sources, backlog.Queue)
			}
		}
		sources = slices.DeleteFunc(sources, func(name string) bool { return name == "" })
		complete = complete && (len(sources) > 0 || q.Role == queues.RoleDead)
		names = append(names, sources...)
	}
	slices.Sort(names)
	return slices.Compact(names), complete
}

func (d *Session) listRabbitMQ(ctx context.Context, at string) ([]queues.FailureQueue, error) {
	address, vhost, err := new(cmdutil.ManagementFlags).Address(d.Runtime, at)
	if err != nil || d.ListRabbitMQ == nil {
		return nil, queues.ErrNoList
	}
	ctx, cancel := context.WithTimeout(ctx, returning.Timeout)
	defer cancel()
	return d.ListRabbitMQ(ctx, nil, address, vhost, d.Namespace)
}
