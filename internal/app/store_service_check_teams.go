package app

import (
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/rules/teams"
)

// checkTeams says which team owns each source queue. A team without any only gets a warning: its queues may come later.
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
		for _, queue := range b.sourcesOfDrained(ctx) {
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

// lookUpNames resolves the given names and those under queues, as a running serve does.
func (b *ServedBroker) lookUpNames(ctx context.Context, typed []string, say func(string, ...any)) resolve.Table {
	if b.guard == nil {
		return nil
	}
	for _, q := range b.Queues {
		typed = append(typed, q.Name)
	}
	known := resolve.NewKnown(b.guard.broker)
	for _, name := range typed {
		queue, err := resolve.Queue(ctx, b.guard.broker, name)
		if err != nil && !resolve.IsRefusal(err) {
			say("warning: %s could not be looked up on the broker %q, so its team may be another: %v", name, b.Name, err)
		}
		known.Resolved[name] = queue
	}
	return resolve.Table{b.Name: known}
}

// sourcesOfDrained returns the queues whose failures serve will take, as far as routes and names show them.
func (b *ServedBroker) sourcesOfDrained(ctx context.Context) (all []string) {
	for _, q := range b.Queues {
		all = append(all, q.Name)
	}
	if b.finder != nil {
		catalog := b.guard.catalog()
		for _, name := range slices.Concat(b.finder.named, b.finder.current().names()) {
			q, _ := catalog.Listed(ctx, name)
			all = append(all, q.Sources...)
			if named := queuename.Source(name); len(q.Sources) == 0 && named != "" && !slices.Contains(all, named) {
				if _, exists := catalog.Listed(ctx, named); exists {
					all = append(all, named)
				}
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}
