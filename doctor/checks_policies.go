package doctor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/policies"
	"github.com/holdfast-mq/holdfast/topology"
)

// plannedQueues returns the parked and hold queues that the service's consumer will declare, and that do not exist yet.
// Each has the policies that it will get, so that a harmful one is found before it deletes anything. patternErr is set
// if the pattern of a policy could not be evaluated.
func (f *Facts) plannedQueues(v *vhost) (queues []management.Queue, patternErr error) {
	if f.Service == nil || f.Service.VHost != v.name {
		return nil, nil
	}
	seen := map[string]bool{}
	for _, declared := range f.Service.declares(v).Queues {
		if v.byName[declared.Name] != nil || seen[declared.Name] {
			continue
		}
		seen[declared.Name] = true
		if _, isDelayQueue := declared.Number(topology.ArgMessageTTL); isDelayQueue {
			continue // the consumer chooses a delay queue's type, and the policy may depend on that
		}
		q := management.Queue{VHost: v.name, Name: declared.Name, Type: declared.Type}
		if err := policies.Apply(&q, f.RabbitMQ.Policies); err != nil {
			patternErr = err
		}
		queues = append(queues, q)
	}
	return queues, patternErr
}

// policyBlindSpots lists, for [Report.Blind], the policies whose effect on [Facts.plannedQueues] is unknown.
func (f *Facts) policyBlindSpots() (blind []string) {
	for _, v := range f.vhosts() {
		if _, err := f.plannedQueues(v); err != nil {
			blind = append(blind, "whether RabbitMQ will delete parked messages: "+err.Error())
		}
	}
	return blind
}

// findOtherDeletingPolicies finds policies that delete messages from two more kinds of queue: those that Holdfast has
// yet to declare, and the dead-letter queues of other libraries. A dead-letter queue counts only if it shares the
// policy with a work queue, because a limit for dead letters alone was set on purpose.
func (f *Facts) findOtherDeletingPolicies(v *vhost) (found []Finding) {
	add := func(q *management.Queue, severity Severity, summary string) {
		if when := policies.Removals(q); when != "" {
			found = append(found, Finding{
				Severity: severity, Subject: v.subject("queue", q.Name), Summary: summary, Evidence: []string{"it removes them " + when},
				Notice: "failed messages are gone before anybody has looked at them",
				Remedy: []string{
					fmt.Sprintf("Change the pattern of the policy so that it leaves out %s. These are the policies:", textfmt.ShellQuote(q.Name)),
					"rabbitmqctl list_policies -p " + textfmt.ShellWord(v.name),
				},
			})
		}
	}
	planned, _ := f.plannedQueues(v) // policyBlindSpots reports the error
	for i := range planned {
		add(&planned[i], Error, "the consumer will declare this queue, and RabbitMQ can delete messages that it must keep")
	}
	for _, q := range v.queues {
		if v.roles[q.Name] == RoleDead && policyRemovesMessages(&q) && v.sharesPolicyWithWorkQueue(&q) {
			add(&q, Warning, "a policy for work queues also deletes the dead letters in this queue")
		}
	}
	return found
}

// mergeByPolicy makes one cause one finding. If a policy deletes messages from several queues that have a finding in
// all, it replaces those findings with one about the policy.
func (f *Facts) mergeByPolicy(v *vhost, all []Finding) (found []Finding) {
	planned, _ := f.plannedQueues(v)   // policyBlindSpots reports the error
	policyOf := map[string]string{}    // from a queue's subject to that of its deleting policy
	queueNameOf := map[string]string{} // by subject
	for _, q := range slices.Concat(v.queues, planned) {
		if policyRemovesMessages(&q) {
			policyOf[v.subject("queue", q.Name)] = v.policySubject(&q)
			queueNameOf[v.subject("queue", q.Name)] = q.Name
		}
	}
	byPolicy := map[string][]Finding{} // "" has the findings that no policy causes
	for _, finding := range all {
		policy := policyOf[finding.Subject]
		byPolicy[policy] = append(byPolicy[policy], finding)
	}
	for policy, group := range byPolicy {
		if policy == "" || len(group) == 1 {
			found = append(found, group...)
			continue
		}
		merged := Finding{
			Subject: policy, Summary: fmt.Sprintf("it lets RabbitMQ delete messages that %d queues must keep", len(group)),
			Notice: "failed messages are gone before anybody has looked at them",
			Remedy: []string{
				"Change the pattern of the policy so that it leaves out parked, hold, delay and dead-letter queues. These are the policies:",
				"rabbitmqctl list_policies -p " + textfmt.ShellWord(v.name),
			},
		}
		for _, finding := range group {
			merged.Severity = max(merged.Severity, finding.Severity)
			merged.Affects = append(merged.Affects, Head{v.name, queueNameOf[finding.Subject]})
			merged.Evidence = truncateList(append(merged.Evidence, finding.Subject+": "+strings.Join(finding.Evidence, "; ")))
		}
		found = append(found, merged)
	}
	return found
}

// policySubject returns the [Finding].Subject for the policy of q, its operator policy, or both.
func (v *vhost) policySubject(q *management.Queue) string {
	switch {
	case q.Operator == "":
		return v.subject("policy", q.Policy)
	case q.Policy == "":
		return v.subject("operator policy", q.Operator)
	}
	return fmt.Sprintf("policy %q or %s", q.Policy, v.subject("operator policy", q.Operator))
}

// sharesPolicyWithWorkQueue reports whether the policy or the operator policy of q also applies to a work queue.
func (v *vhost) sharesPolicyWithWorkQueue(q *management.Queue) bool {
	return slices.ContainsFunc(v.queues, func(other management.Queue) bool {
		samePolicy := q.Policy != "" && other.Policy == q.Policy
		sameOperatorPolicy := q.Operator != "" && other.Operator == q.Operator
		return v.roles[other.Name].mayBeWorkQueue() && (samePolicy || sameOperatorPolicy)
	})
}

// policyRemovesMessages reports whether the policies of q let RabbitMQ remove waiting messages. It ignores the queue's
// own arguments.
func policyRemovesMessages(q *management.Queue) bool {
	return policies.Removals(&management.Queue{Type: q.Type, Effective: q.Effective}) != ""
}

// removalNote returns a suffix for a finding's summary that says when RabbitMQ removes the messages in q, or "".
func removalNote(q *management.Queue) string {
	if when := policies.Removals(q); when != "" {
		return "; RabbitMQ removes them " + when
	}
	return ""
}

// sharesTTLWithTarget reports whether q has no TTL argument, and the same policies as a queue that may get its dead
// letters. Its TTL then comes from a policy that covers both, so nobody meant it as a delay.
func (v *vhost) sharesTTLWithTarget(q *management.Queue) bool {
	_, hasOwnTTL := q.Arguments.Number(topology.ArgMessageTTL)
	hasPolicy := q.Policy != "" || q.Operator != ""
	if hasOwnTTL || !hasPolicy {
		return false
	}
	return slices.ContainsFunc(v.possibleTargets[q.Name], func(name string) bool {
		next := v.byName[name]
		return next != nil && next.Policy == q.Policy && next.Operator == q.Operator
	})
}
