package doctor

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/consumer/defaults"
	"github.com/holdfast-mq/holdfast/topology"
)

// RabbitMQ gives each user three rights in a virtual host, each as a regular expression over the names of queues and
// exchanges. This file compares them with the grants, a right on one name, that a service needs.

// The rights that RabbitMQ knows.
const (
	configure = "configure"
	write     = "write"
	read      = "read"
)

// neededGrants returns the grants that a Holdfast consumer needs on RabbitMQ, for all queues of the service. v is its
// virtual host, or nil.
func (s *ServiceFacts) neededGrants(v *vhost) (all []topology.Grant) {
	for _, queue := range s.Queues {
		all = append(all, s.namespace().Needs(s.source(queue, v))...)
	}
	return all
}

// source describes one queue of the service, with the settings that decide what its consumer declares. It assumes that
// the consumer uses a hold queue.
func (s *ServiceFacts) source(queue string, v *vhost) topology.Source {
	return topology.Source{Queue: queue, Rungs: s.Rungs, Hold: true, SharedParked: s.SharedParked, KeepKey: s.keepsKey(queue, v)}
}

// keepsKey predicts the driver's choice of whether the retries of queue keep their routing key. For a queue without
// delay queues, it assumes that the consumer does not declare it with Holdfast's own settings.
func (s *ServiceFacts) keepsKey(queue string, v *vhost) bool {
	if s.KeepRoutingKey != nil {
		return *s.KeepRoutingKey
	}
	if v == nil || v.index.Exchange(s.namespace().KeyedReturn(queue)) != nil {
		return true
	}
	hasPlainDelayQueue := func(delay time.Duration) bool { return v.byName[s.namespace().Rung(queue, delay)] != nil }
	return !slices.ContainsFunc(slices.Concat(s.Rungs, defaults.Backoff()), hasPlainDelayQueue)
}

func (s *ServiceFacts) namespace() topology.Namespace {
	return topology.Namespace(cmp.Or(s.Namespace, "holdfast"))
}

// permissionPatterns are the permissions of one user in one virtual host. They map each right to a pattern of names.
type permissionPatterns map[string]string

func (f *Facts) permissionsOf(user, vhost string) (_ permissionPatterns, found bool) {
	for _, p := range f.RabbitMQ.Permissions {
		if p.User == user && p.VHost == vhost {
			return permissionPatterns{configure: p.Configure, write: p.Write, read: p.Read}, true
		}
	}
	return nil, false
}

// describeMissing returns a line for each of the needed grants that the user lacks.
func (g permissionPatterns) describeMissing(needs []topology.Grant) (lines []string) {
	reported := map[[2]string]bool{}
	for _, need := range needs {
		rightAndName := [2]string{need.Right, need.Name} // a permission covers both the queue and the exchange of a name
		if !g.allow(need.Right, need.Name) && !reported[rightAndName] {
			reported[rightAndName] = true
			lines = append(lines, fmt.Sprintf("%s on %q, %s", need.Right, permissionName(need.Name), need.Why))
		}
	}
	return lines
}

// allow reports whether the user has the right on a name. As in RabbitMQ, the pattern may match anywhere in the name,
// and an empty pattern matches nothing. If Go cannot compile the pattern, the right counts as granted.
func (g permissionPatterns) allow(right, name string) bool {
	pattern := g[right]
	if pattern == "" {
		return false
	}
	re, err := regexp.Compile(pattern)
	return err != nil || re.MatchString(permissionName(name))
}

// permissionName returns the name that permissions match: they call the default exchange amq.default.
func permissionName(name string) string {
	if name == "" {
		return "amq.default"
	}
	return name
}

func setPermissionsCommand(user, vhost string, g permissionPatterns) string {
	return "rabbitmqctl set_permissions -p " + textfmt.ShellWord(vhost) + " " + textfmt.ShellOperands(user, g[configure], g[write], g[read])
}
