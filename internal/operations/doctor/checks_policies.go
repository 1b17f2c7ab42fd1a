package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/rules/policies"
	"github.com/holdfast-mq/holdfast/topology"
)

// A policy for all queues, such as a TTL, also applies to the queues that must keep failed messages. This file has the
// check HF028, which finds such settings. It covers dead-letter queues, and these queues of Holdfast's:
//   - a parked queue, in which messages wait for a person;
//   - a hold queue, in which they wait for the end of an outage;
//   - a delay queue ([RoleRung]), in which they wait for a retry;
//   - the queue of retries that could not be routed back ([RoleStrays]).

// findDeletingRules finds policies and arguments, such as a TTL for all queues, that let RabbitMQ delete failed
// messages.
func findDeletingRules(f *Facts) (found []Finding) {
	for _, v := range f.vhosts() {
		found = append(found, f.findPlannedAndDeadLetterDeletions(v)...)
		for i := range v.queues {
			q := &v.queues[i]
			rules := v.deletingRules(q)
			if len(rules) == 0 {
				continue
			}
			var evidence []string
			for _, rule := range rules {
				evidence = append(evidence, rule.text)
			}
			found = append(found, Finding{
				Severity: Error, Subject: v.subject("queue", q.Name),
				Summary:  "RabbitMQ can delete messages that this queue must keep",
				Evidence: evidence,
				Notice:   "messages that were parked, held or delayed are gone without a trace",
				Remedy:   v.deletingRemedy(q, rules),
				Limits:   "messages that are gone already cannot be counted",
			})
		}
		found = f.mergeByPolicy(v, found)
	}
	return found
}

// deletingRule is a setting that deletes messages.
type deletingRule struct {
	text     string
	byPolicy bool // otherwise it comes from the queue's declaration
}

// deletingArguments are the queue arguments that delete messages, each with its effect.
var deletingArguments = []struct{ argument, effect string }{
	{topology.ArgMessageTTL, "messages expire"},
	{topology.ArgExpires, "the queue is deleted when nobody uses it"},
	{topology.ArgMaxLength, "it has a length limit"},
	{topology.ArgMaxLengthBytes, "it has a size limit"},
	{topology.ArgDeliveryLimit, "a message is deleted after it was read too often"},
}

// deletingRules lists the settings that can delete messages from q, if that is one of the queues in which Holdfast
// keeps messages.
func (v *vhost) deletingRules(q *management.Queue) (rules []deletingRule) {
	role := v.holdfastRole(q.Name)
	if !slices.Contains([]Role{RoleParked, RoleHold, RoleRung, RoleStrays}, role) {
		return nil
	}
	effective := v.index.Queue(q.Name)
	for _, d := range deletingArguments {
		value, isSet := effective.Number(d.argument)
		deletes := isSet
		switch d.argument {
		case topology.ArgMessageTTL:
			own, isArgument := q.Arguments.Number(d.argument)
			isIntendedDelay := role == RoleRung && isArgument && own == value
			deletes = isSet && !isIntendedDelay
		case topology.ArgDeliveryLimit:
			value = deliveryLimitInForce(q)
			// Holdfast reads these queues and requeues the messages that should stay, which can count as a delivery.
			isBrowsed := role == RoleParked || role == RoleHold
			deletes = value >= 0 && isBrowsed
		case topology.ArgMaxLength, topology.ArgMaxLengthBytes:
			// Holdfast moves a message by publishing a copy. If that is refused, the original stays, and nothing is lost.
			deletes = isSet && effective.Text(topology.ArgOverflow) != "reject-publish"
		}
		if deletes {
			rules = append(rules, newDeletingRule(q, d.effect, d.argument, value))
		}
	}
	return rules
}

// deliveryLimitInForce returns the delivery limit of q, or a negative number if it has none.
func deliveryLimitInForce(q *management.Queue) int64 {
	// A policy's limit of 0 overrides an argument of -1. InForce misses that, because it takes a reported limit of 0 to
	// mean that the broker reports none.
	if n, ok := q.Effective.Number("delivery-limit"); ok && n == 0 {
		return 0
	}
	if n, ok := q.InForce().Number(topology.ArgDeliveryLimit); ok {
		return n
	}
	return -1
}

// newDeletingRule describes an argument whose value in force is n, and says where that value comes from.
func newDeletingRule(q *management.Queue, effect, argument string, n int64) deletingRule {
	text := fmt.Sprintf("%s: %s = %d, by ", effect, argument, n)
	if own, isArgument := q.Arguments.Number(argument); isArgument && own == n {
		return deletingRule{text: text + "its own argument"}
	}
	if policyValue, set := q.Effective.Number(strings.TrimPrefix(argument, "x-")); !set || policyValue != n {
		return deletingRule{text: text + "RabbitMQ's default"}
	}
	return deletingRule{text: text + fmt.Sprintf("policy %q", cmp.Or(q.Policy, q.Operator)), byPolicy: true}
}

func (v *vhost) deletingRemedy(q *management.Queue, rules []deletingRule) (remedy []string) {
	name := textfmt.ShellQuote(q.Name)
	if slices.ContainsFunc(rules, func(r deletingRule) bool { return r.byPolicy }) {
		remedy = []string{
			"Change the pattern of the policy so that it leaves out " + name + ". These are the policies:",
			"rabbitmqctl list_policies -p " + textfmt.ShellWord(v.name),
		}
		if q.Operator != "" {
			remedy = append(remedy, "rabbitmqctl list_operator_policies -p "+textfmt.ShellWord(v.name))
		}
	}
	if slices.ContainsFunc(rules, func(r deletingRule) bool { return !r.byPolicy }) {
		remedy = append(remedy, "Stop the consumers, move the messages out of "+name+", and delete it. The next start declares it without that setting.")
	}
	return remedy
}

// findPlannedAndDeadLetterDeletions finds policies that delete messages from two more kinds of queue: those that
// Holdfast has yet to declare, and the dead-letter queues of other libraries. A dead-letter queue counts only if it
// shares the policy with a work queue, because a limit for dead letters alone was set on purpose.
func (f *Facts) findPlannedAndDeadLetterDeletions(v *vhost) (found []Finding) {
	// policies.Removals says in words when RabbitMQ removes a queue's messages, and is empty if it does not.
	reportIfDeleting := func(q *management.Queue, severity Severity, summary string) {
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
		reportIfDeleting(&planned[i], Error, "the consumer will declare this queue, and RabbitMQ can delete messages that it must keep")
	}
	for _, q := range v.queues {
		if v.roles[q.Name] == RoleDead && policyRemovesMessages(&q) && v.sharesPolicyWithWorkQueue(&q) {
			reportIfDeleting(&q, Warning, "a policy for work queues also deletes the dead letters in this queue")
		}
	}
	return found
}

// plannedQueues returns the queues that a Holdfast consumer with the settings in [Facts].Service will declare and that
// do not exist yet, apart from delay queues. Each has the policies that it will get, so that a harmful one is found
// before it deletes anything. patternErr is set if the pattern of a policy could not be evaluated.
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

// mergeByPolicy gives one cause one finding. If several findings are about queues from which the same policy deletes
// messages, it replaces them with one about that policy.
func (f *Facts) mergeByPolicy(v *vhost, findings []Finding) (result []Finding) {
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
	for _, finding := range findings {
		policy := policyOf[finding.Subject]
		byPolicy[policy] = append(byPolicy[policy], finding)
	}
	for policy, group := range byPolicy {
		if policy == "" || len(group) == 1 {
			result = append(result, group...)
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
		result = append(result, merged)
	}
	return result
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
