package doctor

import (
	"fmt"
	"slices"
	"strings"
)

var unusableResourceCheck = Check{
	ID: "HF058", Title: "exchanges and queues that no service may use", Needs: SourceRabbitMQ, Runbook: deadLetterPage,
	Find: inEachVHost(findUnusable),
}

// findUnusable has one finding for each virtual host, because such mistakes come in numbers.
func findUnusable(f *Facts, v *vhost) []Finding {
	services := f.serviceGrants(v.name)
	if len(services) == 0 {
		return nil // all log in as somebody who may do everything: permissions say nothing
	}
	usable := func(name string) bool {
		return slices.ContainsFunc(services, func(g grants) bool { return g.allow(read, name) || g.allow(write, name) })
	}
	names := f.unused(v, usable)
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

// unused are the queues and exchanges that nothing was ever done with, and that no service
// may use.
func (f *Facts) unused(v *vhost, usable func(name string) bool) (names []string) {
	reached := v.reachable(usable)
	for _, q := range v.queues {
		if q.Messages == 0 && q.Totals.Published == 0 && !v.isOrWasConsumed(q.Name) && !usable(q.Name) && !reached["queue "+q.Name] {
			names = append(names, q.Name)
		}
	}
	for _, e := range f.RabbitMQ.Exchanges {
		own := e.Name == "" || strings.HasPrefix(e.Name, "amq.") // RabbitMQ's
		if e.VHost == v.name && !own && e.In == 0 && !usable(e.Name) && !reached["exchange "+e.Name] {
			names = append(names, e.Name)
		}
	}
	return names
}

// reachable are the queues and exchanges to which RabbitMQ itself takes messages from those
// that services may use: by a binding, as dead letters, or because no binding took them.
// Nobody needs a right for that.
func (v *vhost) reachable(usable func(name string) bool) map[string]bool {
	reached := map[string]bool{}
	var queue, exchange func(name string)
	queue = func(name string) {
		q := v.index.Queue(name)
		if reached["queue "+name] || q == nil {
			return
		}
		reached["queue "+name] = true
		if to, dead := q.DeadLetter(); dead {
			exchange(to)
			for _, next := range v.possibleTargets[name] {
				queue(next)
			}
		}
	}
	exchange = func(name string) {
		e := v.index.Exchange(name)
		if reached["exchange "+name] || e == nil || name == "" {
			return
		}
		reached["exchange "+name] = true
		for _, b := range v.index.From(name) {
			if b.ToExchange {
				exchange(b.Destination)
			} else {
				queue(b.Destination)
			}
		}
		exchange(e.Alternate)
	}
	for _, q := range v.queues {
		if usable(q.Name) {
			queue(q.Name)
		}
	}
	for _, e := range v.exchanges {
		if usable(e.Name) {
			exchange(e.Name)
		}
	}
	return reached
}

// serviceGrants are the rights of all users of a virtual host who may use something and not
// everything: neither administrators nor monitoring users.
func (f *Facts) serviceGrants(vhost string) (all []grants) {
	for _, p := range f.RabbitMQ.Permissions {
		administrator := p.Configure == ".*" && p.Write == ".*" && p.Read == ".*"
		looks := matchesNothing(p.Read) && matchesNothing(p.Write)
		if p.VHost == vhost && !administrator && !looks {
			all = append(all, grants{configure: p.Configure, write: p.Write, read: p.Read})
		}
	}
	return all
}

// matchesNothing reports whether a pattern of a permission allows no name.
func matchesNothing(pattern string) bool { return pattern == "" || pattern == "^$" }
