package doctor

import (
	"cmp"
	"fmt"
	"regexp"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/topology"
)

// The rights that RabbitMQ knows.
const (
	configure = "configure"
	write     = "write"
	read      = "read"
)

// needs are the grants that a consumer of Holdfast uses.
func (s *ServiceFacts) needs() (all []topology.Grant) {
	for _, queue := range s.Queues {
		all = append(all, s.namespace().Needs(s.source(queue))...)
	}
	return all
}

func (s *ServiceFacts) source(queue string) topology.Source {
	return topology.Source{Queue: queue, Rungs: s.Rungs, Hold: true, SharedParked: s.SharedParked}
}

func (s *ServiceFacts) namespace() topology.Namespace {
	return topology.Namespace(cmp.Or(s.Namespace, "holdfast"))
}

// grants are the patterns of one user in one virtual host.
type grants map[string]string

func (f *Facts) grantsOf(user, vhost string) (grants, bool) {
	for _, p := range f.RabbitMQ.Permissions {
		if p.User == user && p.VHost == vhost {
			return grants{configure: p.Configure, write: p.Write, read: p.Read}, true
		}
	}
	return nil, false
}

// missing lists the needed grants that the user lacks, each name once.
func (g grants) missing(needs []topology.Grant) (lines []string) {
	reported := map[[2]string]bool{}
	for _, n := range needs {
		one := [2]string{n.Right, n.Name} // permissions know names only
		if !g.allow(n.Right, n.Name) && !reported[one] {
			reported[one] = true
			lines = append(lines, fmt.Sprintf("%s on %q, %s", n.Right, permissionName(n.Name), n.Why))
		}
	}
	return lines
}

// allow reports whether the user has the right on a name, as RabbitMQ decides:
// the pattern may match anywhere in it, and an empty one matches nothing. A
// pattern that Go cannot read counts as one that matches.
func (g grants) allow(right, name string) bool {
	pattern := g[right]
	if pattern == "" {
		return false
	}
	re, err := regexp.Compile(pattern)
	return err != nil || re.MatchString(permissionName(name))
}

// permissionName is a name as permissions know it.
func permissionName(name string) string {
	if name == "" {
		return "amq.default"
	}
	return name
}

func setPermissions(user, vhost string, g grants) string {
	return "rabbitmqctl set_permissions -p " + textfmt.ShellWord(vhost) + " " + textfmt.ShellOperands(user, g[configure], g[write], g[read])
}
