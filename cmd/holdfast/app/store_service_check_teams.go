package app

import (
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/rules/teams"
)

// checkTeams says, for `serve --check`, which team owns each work queue that the configuration names, or whose failures
// serve will take. A team that owns none only gets a warning, because its queues may be created later.
func (c *ServeConfig) checkTeams(ctx context.Context, say func(string, ...any)) error {
	if c.Policy == nil || len(c.Policy.Teams) == 0 {
		return nil
	}
	var index teams.Index
	for _, team := range c.Policy.Teams {
		if err := index.Add(team.Name, string(team.Owns)); err != nil {
			return err
		}
	}
	hasQueue := map[string]bool{}
	for _, b := range c.Brokers {
		names := b.lookUpNames(ctx, index.ExactNames(), say)
		for _, queue := range b.workQueuesWithDrainedFailures(ctx) {
			queue = names.Queue(b.Name, queue)
			owner := "no team"
			if team := index.Of(names, b.Name, queue); team != "" {
				hasQueue[team] = true
				owner = "team " + team
			}
			say("%s on the broker %q belongs to %s", queue, b.Name, owner)
		}
	}
	for _, team := range c.Policy.Teams {
		if !hasQueue[team.Name] {
			say("warning: team %s owns none of the known queues: check its filter %s, and those of the teams before it", team.Name, team.Owns)
		}
	}
	return nil
}

// lookUpNames asks the broker for the canonical name of each queue in typed and in the entry, as a running serve does.
// A team's filter may spell a queue differently than the broker lists it.
func (b *ServedBroker) lookUpNames(ctx context.Context, typed []string, say func(string, ...any)) resolve.Table {
	if b.guard == nil { // the broker could not be opened
		return nil
	}
	for _, q := range b.Queues {
		typed = append(typed, q.Name)
	}
	known := resolve.NewKnown(b.guard.broker)
	for _, name := range typed {
		queue, err := resolve.Queue(ctx, b.guard.broker, name)
		if err != nil && !resolve.IsRefusal(err) { // a refusal is an answer: no consumer could use that name
			say("warning: %s could not be looked up on the broker %q, so its team may be another: %v", name, b.Name, err)
		}
		known.Resolved[name] = queue
	}
	return resolve.Table{b.Name: known}
}

// workQueuesWithDrainedFailures returns the work queues whose failed messages serve will take. For a dead-letter queue
// to which no route is known, it goes by the name: orders.dlq belongs to orders, if that exists.
func (b *ServedBroker) workQueuesWithDrainedFailures(ctx context.Context) (all []string) {
	for _, q := range b.Queues {
		all = append(all, q.Name)
	}
	if b.finder != nil {
		catalog := b.guard.catalog()
		for _, name := range slices.Concat(b.finder.named, b.finder.current().matchedNames()) {
			q, _ := catalog.Listed(ctx, name)
			all = append(all, q.Sources...)
			source := queuename.Source(name)
			goesByName := len(q.Sources) == 0 && source != ""
			if goesByName && !slices.Contains(all, source) {
				if _, exists := catalog.Listed(ctx, source); exists {
					all = append(all, source)
				}
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}
