package console

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/rules/teams"
)

// A user may have a role for only some source queues: for those with certain names, or for those that a team owns. This
// section turns such permissions into a view of the failure store. That view enforces them, so a handler that uses it
// does not find the messages of other queues.

// indexTeams returns the index that finds a queue's team. It adds the mistakes of the teams, and of the permissions
// that name one, to errs.
func (a *Access) indexTeams(errs *configErrors) *teams.Index {
	index := &teams.Index{}
	for _, team := range a.Teams {
		err := index.Add(team.Name, string(team.Owns))
		errs.require(err == nil, "%v", err)
	}
	a.eachPermission(func(holder string, p Permission) {
		known := slices.ContainsFunc(a.Teams, func(team failures.Team) bool { return team.Name == p.Team })
		errs.require(p.Team == "" || known, "%s names a team that does not exist", holder)
		errs.require(p.Team == "" || len(p.Queues) == 0, "%s can have a team or queues, but not both", holder)
	})
	return index
}

// eachPermission calls do for each token and each grant. holder names it in a message, as in "grant 2".
func (a *Access) eachPermission(do func(holder string, p Permission)) {
	for i, t := range a.Tokens {
		do(fmt.Sprint("token ", i+1), t.Permission)
	}
	for i, g := range a.Grants {
		do(fmt.Sprint("grant ", i+1), g.Permission)
	}
}

// warnOfLikelyMistakesInAccess logs the permissions that may cover more than was meant, and the teams that can own
// nothing.
func (c *console) warnOfLikelyMistakesInAccess() {
	c.Access.eachPermission(func(holder string, p Permission) {
		if len(c.Brokers) > 1 && len(p.Queues) > 0 && !slices.Contains(p.Queues, "*") {
			c.Logger.Warn("holdfast: a role for some queues holds for their names on every broker; to limit it, give it a team instead (see docs/run/access.md)",
				"of", holder, "queues", p.Queues)
		}
	})
	for _, team := range c.Access.Teams {
		if len(c.Brokers) > 0 && !slices.ContainsFunc(c.Brokers, func(b Broker) bool { return c.teams.MayOwnOn(team.Name, b.Name) }) {
			c.Logger.Warn("holdfast: the filter of a team matches none of this serve's brokers", "team", team.Name, "owns", team.Owns)
		}
	}
}

// teams returns the teams in which the user has at least this role.
func (p *principal) teams(role Role) (names []string) {
	for _, permission := range p.Permissions {
		if permission.Role >= role && permission.Team != "" && !slices.Contains(names, permission.Team) {
			names = append(names, permission.Team)
		}
	}
	return names
}

// permittedSourceTest returns a function that reports whether the user has this role in a queue. It returns nil if they
// have the role in all queues.
func permittedSourceTest(rc *requestContext, role Role) func(failures.Source) bool {
	grantedPatterns := rc.user.queues(role)
	if slices.Contains(grantedPatterns, "*") {
		return nil
	}
	byPattern := rc.Store.Within(grantedPatterns...)
	ownTeams := rc.user.teams(role)

	// A queue can have several spellings, such as a short and a full name. A grant or a team that names it exactly may
	// use any of them. Loading the spellings takes a transaction, so it is skipped if there are only wildcard patterns.
	exactNames := slices.DeleteFunc(slices.Clone(grantedPatterns), func(name string) bool { return strings.ContainsAny(name, "*?") })
	teamsHaveExactNames := len(ownTeams) > 0 && len(rc.teams.ExactNames()) > 0
	var spellings resolve.Table
	if len(exactNames) > 0 || teamsHaveExactNames {
		spellings = rc.queueSpellings()
	}
	return func(source failures.Source) bool {
		namesSource := func(name string) bool { return spellings.Means(source.Broker, name, source.Queue) }
		if byPattern.HasSource(source) || slices.ContainsFunc(exactNames, namesSource) {
			return true
		}
		return len(ownTeams) > 0 && slices.Contains(ownTeams, rc.teams.Of(spellings, source.Broker, source.Queue))
	}
}

// storeFor returns a view of the store that has only the queues for which the user has this role. Whatever the role,
// its filters can compare bodies and headers only in the queues that the user operates.
func (rc *requestContext) storeFor(role Role) *failures.Store {
	scoped := rc.Store
	if isPermitted := permittedSourceTest(rc, role); isPermitted != nil {
		scoped = scoped.WithinSources(isPermitted)
	}
	if isPermitted := permittedSourceTest(rc, Operator); isPermitted != nil {
		scoped = scoped.WithBodiesOf(isPermitted)
	}
	return scoped
}

// canOperate reports whether the user is an operator of a queue, and so may see its headers and bodies, and act on its
// messages.
func (rc *requestContext) canOperate(broker, queue string) bool {
	return rc.storeFor(Operator).HasSource(failures.Source{Broker: broker, Queue: queue})
}
