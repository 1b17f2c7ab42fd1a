package doctor

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/topology"
)

// vhost is one virtual host of a RabbitMQ snapshot, indexed for the checks. It knows where the dead letters of each
// queue go, and what each queue is for.
type vhost struct {
	name         string
	oneOfSeveral bool // the snapshot has other virtual hosts too, so findings must name this one
	statsOff     bool // the broker's statistics are off, so nothing is known about consumers
	names        Names

	exchanges []topology.Exchange
	queues    []management.Queue // sorted by name
	index     *topology.Index    // routes, and each queue's arguments in force, including those from policies
	paths     []topology.Path    // the routes of dead letters

	// The keys of all maps are the names of queues.
	byName             map[string]*management.Queue
	before             map[string]*management.Queue // the queues of the earlier snapshot; nil without one
	consumedByHoldfast map[string]bool              // see [vhost.isOrWasConsumedByHoldfast]
	roles              map[string]Role

	// These say where each queue's dead letters go. See [vhost.findRoutes].
	possibleTargets   map[string][]string // the queues that may get them, if they have the right routing key
	certainTargets    map[string][]string // the possible targets that depend on no unknown key
	deadLetterTargets map[string][]string // our best estimate: the possible targets, or the certain ones
	deadLetterSources map[string][]string // the reverse of deadLetterTargets, without a queue's route to itself

	hintOnce sync.Once
	hint     string // see [vhost.hintAtUnusedQueues]
}

// vhosts returns the virtual hosts of the snapshot, sorted by name. They are built once, and shared by all checks.
func (f *Facts) vhosts() []*vhost {
	f.vhostsOnce.Do(func() { f.vhostList = splitByVHost(f) })
	return f.vhostList
}

// vhost returns one virtual host of the snapshot, or nil.
func (f *Facts) vhost(name string) *vhost {
	for _, v := range f.vhosts() {
		if v.name == name {
			return v
		}
	}
	return nil
}

// splitByVHost builds a [vhost] for each virtual host of the snapshot, and works out its routes and its queues' roles.
func splitByVHost(f *Facts) []*vhost {
	s := f.RabbitMQ
	topologies := Topologies(s)
	versionRules := topology.RulesOf(s.Overview.Version)
	vhostByName := map[string]*vhost{}
	for name, t := range topologies {
		v := &vhost{
			name: name, oneOfSeveral: len(topologies) > 1, index: topology.NewIndex(t), names: f.Names, statsOff: s.Overview.StatsOff,
			exchanges: t.Exchanges, byName: map[string]*management.Queue{}, deadLetterTargets: map[string][]string{}, consumedByHoldfast: map[string]bool{},
		}
		v.paths = topology.Paths(v.index, versionRules)
		for _, b := range t.Bindings {
			if !b.ToExchange && f.Names.Role(b.Source) == RoleReturn { // see [vhost.isOrWasConsumedByHoldfast]
				v.consumedByHoldfast[b.Destination] = true
			}
		}
		vhostByName[name] = v
	}
	for i := range s.Queues {
		q := &s.Queues[i]
		v := vhostByName[q.VHost]
		v.queues = append(v.queues, *q)
		v.byName[q.Name] = q
	}
	if f.Before != nil {
		for i := range f.Before.Queues {
			q := &f.Before.Queues[i]
			if v := vhostByName[q.VHost]; v != nil {
				if v.before == nil {
					v.before = map[string]*management.Queue{}
				}
				v.before[q.Name] = q
			}
		}
	}
	sorted := slices.SortedFunc(maps.Values(vhostByName), func(a, b *vhost) int { return strings.Compare(a.name, b.name) })
	for _, v := range sorted {
		slices.SortFunc(v.queues, func(a, b management.Queue) int { return strings.Compare(a.Name, b.Name) })
		v.findRoutes()
		v.findRoles()
	}
	return sorted
}

// Topologies returns the topology of each virtual host of a snapshot, by name. The queues have the arguments that are
// in force once policies are applied.
func Topologies(s *management.Snapshot) map[string]*topology.Topology {
	all := map[string]*topology.Topology{}
	topologyOf := func(name string) *topology.Topology {
		if all[name] == nil {
			all[name] = &topology.Topology{}
		}
		return all[name]
	}
	for _, e := range s.Exchanges {
		t := topologyOf(e.VHost)
		t.Exchanges = append(t.Exchanges, topology.Exchange{
			Name: e.Name, Type: e.Type, Durable: e.Durable, Delete: e.Delete, Internal: e.Internal,
			Arguments: e.Arguments, Alternate: alternateOf(e, s.Policies),
		})
	}
	for _, q := range s.Queues {
		t := topologyOf(q.VHost)
		t.Queues = append(t.Queues, topology.Queue{
			Name: q.Name, Type: q.Type, Durable: q.Durable, Exclusive: q.Exclusive, Delete: q.Delete,
			Arguments: q.Arguments, Effective: q.InForce().Effective,
		})
	}
	for _, b := range s.Bindings {
		t := topologyOf(b.VHost)
		t.Bindings = append(t.Bindings, topology.Binding{
			Source: b.Source, Destination: b.Destination, ToExchange: b.ToExchange, Key: b.Key, Arguments: b.Arguments,
		})
	}
	return all
}

// alternateOf returns the alternate exchange of e, from its arguments or else from its policy, or "".
func alternateOf(e management.Exchange, policies []management.Policy) string {
	if name, ok := e.Arguments.Text(topology.ArgAlternate); ok {
		return name
	}
	name, _ := policyDefinitionOf(e, policies).Text(topology.ArgAlternate)
	return name
}

// policyDefinitionOf returns the definition of an exchange's policy, or nil.
func policyDefinitionOf(e management.Exchange, policies []management.Policy) management.Arguments {
	for _, p := range policies {
		if p.VHost == e.VHost && p.Name == e.Policy && !p.Operator {
			return p.Definition
		}
	}
	return nil
}

// isOrWasConsumedByHoldfast reports whether a Holdfast consumer consumes the queue, or once did. Such a consumer binds
// its queue to the exchange through which its retries come back ([RoleReturn]). That binding outlasts the consumer.
func (v *vhost) isOrWasConsumedByHoldfast(name string) bool { return v.consumedByHoldfast[name] }

// hasDeadLetterExchange reports whether an argument or a policy gives the queue a dead-letter exchange.
func (v *vhost) hasDeadLetterExchange(queue string) bool {
	_, has := v.index.Queue(queue).DeadLetter()
	return has
}

// hasTTL reports whether an argument or a policy gives the queue a message TTL.
func (v *vhost) hasTTL(queue string) bool {
	_, has := v.index.Queue(queue).Number(topology.ArgMessageTTL)
	return has
}

// isTemporary reports whether a queue ends with its client or with the broker: it is exclusive, auto-delete or not
// durable. Nobody expects such a queue to keep every message.
func isTemporary(q *management.Queue) bool { return q.Exclusive || q.Delete || !q.Durable }

// hasSubscriber reports whether a service is subscribed to the queue now. q.Passing counts the consumers that are not
// services, such as Holdfast's readers of failed messages.
func hasSubscriber(q *management.Queue) bool { return q.Consumers > q.Passing }

// isMQTTSession reports whether RabbitMQ's MQTT plugin has made the queue for one client.
func isMQTTSession(q *management.Queue) bool { return strings.HasPrefix(q.Name, "mqtt-subscription-") }

// subject returns the [Finding].Subject for a resource of this virtual host. kind is a word such as "queue".
func (v *vhost) subject(kind, name string) string {
	if v.oneOfSeveral {
		return fmt.Sprintf("%s %q in virtual host %q", kind, name, v.name)
	}
	return fmt.Sprintf("%s %q", kind, name)
}

// queueIDs adds the virtual host to the names of queues, as [Finding].Affects needs them.
func (v *vhost) queueIDs(queues []string) (all []Head) {
	for _, queue := range queues {
		all = append(all, Head{v.name, queue})
	}
	return all
}

// inEachVHost makes a [Check].Find that runs find on each virtual host.
func inEachVHost(find func(*Facts, *vhost) []Finding) func(*Facts) []Finding {
	return func(f *Facts) (found []Finding) {
		for _, v := range f.vhosts() {
			found = append(found, find(f, v)...)
		}
		return found
	}
}

// hasLengthLimit reports whether a queue is limited in messages or in bytes, whatever it does when it is full.
func (v *vhost) hasLengthLimit(queue string) bool {
	q := v.index.Queue(queue)
	_, length := q.Number(topology.ArgMaxLength)
	_, bytes := q.Number(topology.ArgMaxLengthBytes)
	return length || bytes
}

// withVHostHint returns the steps of a remedy for a holdfast command. Such a command reads only the virtual host in the
// broker's URL, so if there are several, a first step says which to use.
func (v *vhost) withVHostHint(command string) []string {
	if !v.oneOfSeveral {
		return []string{command}
	}
	return []string{fmt.Sprintf("With a broker URL that ends in /%s, for this virtual host:", url.PathEscape(v.name)), command}
}

// explicitBindings returns the bindings that lead to a queue, without the one that every queue has to the default
// exchange.
func (v *vhost) explicitBindings(queue string) []*topology.Binding {
	return slices.DeleteFunc(slices.Clone(v.index.To(queue)), func(b *topology.Binding) bool { return b.Source == "" })
}
