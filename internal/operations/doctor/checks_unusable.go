package doctor

import (
	"fmt"
	"slices"
	"strings"
)

// If each service has its own user with narrow permissions, a queue or exchange that none of those users may read or
// write is probably a mistake, such as a wrong name. This check finds those.

// findUnusable finds the queues and exchanges of a virtual host that no service may use. It reports them in one
// finding, because such mistakes come in numbers.
func findUnusable(f *Facts, v *vhost) []Finding {
	services := f.servicePermissions(v.name)
	if len(services) == 0 {
		return nil // no user is known to have narrow permissions, so they show nothing
	}
	usable := func(name string) bool {
		return slices.ContainsFunc(services, func(g permissionPatterns) bool { return g.allow(read, name) || g.allow(write, name) })
	}
	names := f.unusableNames(v, usable)
	if len(names) == 0 {
		return nil
	}
	return []Finding{{
		Severity: Warning, Subject: fmt.Sprintf("virtual host %q", v.name),
		Summary:  fmt.Sprintf("no service may use %d of its queues and exchanges", len(names)),
		Evidence: []string{quoteList(names)},
		Notice:   "somebody looks for messages in them, and they are empty for ever",
		Remedy:   []string{"Find the names that the services really use, and remove these where they are declared."},
		Limits:   "a user who may do everything can still use them",
	}}
}

// unusableNames returns the queues and exchanges that show no sign of use, and that no service can reach, either
// directly or through RabbitMQ's routing.
func (f *Facts) unusableNames(v *vhost, usable func(name string) bool) (names []string) {
	reached := v.reachable(usable)
	for _, q := range v.queues {
		wasUsed := q.Messages != 0 || q.Totals.Published != 0 || v.isOrWasConsumed(q.Name)
		isReachable := reached["queue "+q.Name] || usable(q.Name)
		if !wasUsed && !isReachable {
			names = append(names, q.Name)
		}
	}
	for _, e := range f.RabbitMQ.Exchanges {
		isBuiltIn := e.Name == "" || strings.HasPrefix(e.Name, "amq.")
		if e.VHost != v.name || isBuiltIn {
			continue
		}
		wasUsed := e.In != 0
		if !wasUsed && !usable(e.Name) && !reached["exchange "+e.Name] {
			names = append(names, e.Name)
		}
	}
	return names
}

// reachable returns the queues and exchanges that a service may use, and those to which RabbitMQ can take messages from
// there: by a binding, as dead letters, or through an alternate exchange. A service needs no right on the latter. The
// keys are "queue NAME" and "exchange NAME".
func (v *vhost) reachable(usable func(name string) bool) map[string]bool {
	reached := map[string]bool{}
	var visitQueue, visitExchange func(name string)
	visitQueue = func(name string) {
		q := v.index.Queue(name)
		if reached["queue "+name] || q == nil {
			return
		}
		reached["queue "+name] = true
		if exchange, hasDeadLetterExchange := q.DeadLetter(); hasDeadLetterExchange {
			visitExchange(exchange)
			for _, next := range v.possibleTargets[name] {
				visitQueue(next)
			}
		}
	}
	visitExchange = func(name string) {
		e := v.index.Exchange(name)
		if reached["exchange "+name] || e == nil || name == "" { // the default exchange would reach every queue
			return
		}
		reached["exchange "+name] = true
		for _, b := range v.index.From(name) {
			if b.ToExchange {
				visitExchange(b.Destination)
			} else {
				visitQueue(b.Destination)
			}
		}
		visitExchange(e.Alternate)
	}
	for _, q := range v.queues {
		if usable(q.Name) {
			visitQueue(q.Name)
		}
	}
	for _, e := range v.exchanges {
		if usable(e.Name) {
			visitExchange(e.Name)
		}
	}
	return reached
}

// servicePermissions returns the permissions of the users of a virtual host that seem to be services. It leaves out
// administrators, who may do everything, and monitoring users, who may neither read nor write.
func (f *Facts) servicePermissions(vhost string) (all []permissionPatterns) {
	for _, p := range f.RabbitMQ.Permissions {
		administrator := p.Configure == ".*" && p.Write == ".*" && p.Read == ".*"
		onlyMonitors := matchesNothing(p.Read) && matchesNothing(p.Write)
		if p.VHost == vhost && !administrator && !onlyMonitors {
			all = append(all, permissionPatterns{configure: p.Configure, write: p.Write, read: p.Read})
		}
	}
	return all
}

// matchesNothing reports whether a pattern of a permission allows no name.
func matchesNothing(pattern string) bool { return pattern == "" || pattern == "^$" }
