package doctor

import (
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/rules/policies"
	"github.com/holdfast-mq/holdfast/topology"
)

// Some checks advise giving a queue a dead-letter exchange. The arguments of an existing queue cannot be changed, so
// the advice is a RabbitMQ policy. This file writes the commands for it, which people paste, so they must not harm the
// policies that exist.

// deadLetterRemedy says how to give queues a dead-letter exchange. It suggests one shared dead-letter queue, except for
// queues with a TTL or a length limit, which would flood it with the messages that they drop on purpose.
func (f *Facts) deadLetterRemedy(v *vhost, policyName string, queues []string) (remedy []string) {
	var keeping, dropping []string
	for _, q := range queues {
		if v.dropsMessages(q) {
			dropping = append(dropping, q)
		} else {
			keeping = append(keeping, q)
		}
	}
	if len(keeping) > 0 {
		remedy = append([]string{"Create a durable queue dead-letters. Then send such messages there:"}, f.deadLetterPolicies(v, policyName, keeping)...)
	}
	if len(dropping) > 0 {
		remedy = append(remedy, "Give each queue that lets messages expire, or drops them when it is full, a dead-letter queue of its own with a length limit: "+
			"all of those would go there, too. Here: "+quoteList(dropping)+".")
	}
	return remedy
}

// dropsMessages reports whether a queue gives up messages by itself, because they expire or because it is full.
func (v *vhost) dropsMessages(queue string) bool {
	dropsWhenFull := v.hasLengthLimit(queue) && v.index.Queue(queue).Text(topology.ArgOverflow) != "reject-publish"
	return v.hasTTL(queue) || dropsWhenFull
}

// deadLetterPolicies returns the steps that set policies which give queues a dead-letter exchange. Queues that need the
// same definition share one policy. The policies get unused names that start with policyName, because setting an
// existing name would replace that policy, and so take it away from its queues.
func (f *Facts) deadLetterPolicies(v *vhost, policyName string, queues []string) (lines []string) {
	taken := map[string]bool{}
	for _, q := range v.queues {
		taken[q.Policy] = true
	}
	for _, p := range f.RabbitMQ.Policies {
		if p.VHost == v.name {
			taken[p.Name] = true
		}
	}
	var advised []management.Policy
	for _, queue := range queues {
		p := f.deadLetterPolicy(v, queue)
		i := slices.IndexFunc(advised, func(other management.Policy) bool {
			return other.Priority == p.Priority && reflect.DeepEqual(other.Definition, p.Definition)
		})
		if i < 0 {
			advised = append(advised, p)
		} else {
			advised[i].Pattern += "|" + p.Pattern
		}
	}
	for _, p := range advised {
		p.Pattern = "^(" + p.Pattern + ")$"
		p.Name = policyName
		for n := 2; taken[p.Name]; n++ {
			p.Name = fmt.Sprintf("%s-%d", policyName, n)
		}
		taken[p.Name] = true
		lines = append(lines, policies.Command(p), "Or add it on the management page, without the quotes: "+policies.Fields(p))
	}
	return lines
}

// deadLetterPolicy returns a policy that sends the dead letters of queue to the queue "dead-letters". A queue obeys
// only one policy, so the new policy copies the settings of the queue's present one. The caller must name the policy,
// and anchor its pattern.
func (f *Facts) deadLetterPolicy(v *vhost, queue string) management.Policy {
	p := management.Policy{VHost: v.name, Pattern: policies.Literal(queue), ApplyTo: "queues", Definition: management.Arguments{}}
	q := *v.byName[queue] // a copy, because ApplyPolicies changes it, and checks must not change the facts
	if q.Policy == "" {   // a new policy takes some seconds to show in the queue's statistics
		_ = q.ApplyPolicies(f.RabbitMQ.Policies) // a pattern that Go cannot evaluate counts as no match
	}
	if q.Policy != "" {
		p.Priority = overridePriority
		maps.Copy(p.Definition, q.Effective)
	}
	p.Definition["dead-letter-exchange"] = "" // the default exchange, for which the key is the name of a queue
	p.Definition["dead-letter-routing-key"] = "dead-letters"
	return p
}

// overridePriority is the priority of a suggested policy that must override an existing one. It is a fixed high number,
// because most policies have priority 0, and not every user may list them.
const overridePriority = 1000

// policyCopyCaveat names a side effect of the suggested policy.
const policyCopyCaveat = "where a queue had a policy, the new one copies what that sets, and later changes of the old one do not reach the queue"
