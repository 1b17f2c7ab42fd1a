package doctor

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/topology"
)

// findFull finds queues that are at their length limit, or nearly, while messages are being published to them.
func findFull(f *Facts) (found []Finding) {
	for _, q := range f.queueDeltas() {
		argument, fill := q.atLimit()
		if argument == "" || q.delta.Published == 0 {
			continue
		}
		severity := Error
		consequence := "deletes its oldest messages"
		if q.hasDeadLetterExchange(q.now.Name) {
			severity = Warning
			consequence = "dead-letters its oldest messages"
		}
		if q.index.Queue(q.now.Name).RefusesWhenFull() {
			severity = Error
			consequence = "refuses new messages"
		}
		if isTemporary(q.now) {
			severity = Info
		}
		catchUp := "Let the consumers catch up: start more, or restart those that are stuck."
		if q.now.IsSingleActive() && q.now.Consumers > 0 {
			catchUp = "Let the active consumer catch up, or restart it if it is stuck."
		}
		found = append(found, Finding{
			Severity: severity, Subject: q.subject(),
			Summary:  fmt.Sprintf("this queue is full, and RabbitMQ %s", consequence),
			Evidence: evidenceWithOwner(f, q.now.VHost, q.now.Name, fmt.Sprintf("%s; %d published in %v", fill, q.delta.Published, roundSeconds(q.interval()))),
			Notice:   "these messages are never processed",
			Remedy:   []string{catchUp, raiseLimitRemedy(q.now, argument)},
			Limits:   "some queues keep only the latest messages on purpose",
		})
	}
	return found
}

// atLimit returns the argument of a length limit of which the queue has used nine tenths or more, or that its next
// message would exceed, and a text that says how full the queue is. Both are empty if it has room. A queue for just one
// message keeps the latest on purpose, and does not count.
func (q queueDelta) atLimit() (argument, fill string) {
	now := q.now
	effective := q.index.Queue(now.Name)
	if limit, bounded := effective.Number(topology.ArgMaxLength); bounded && limit > 1 && now.Ready >= limit*9/10 {
		return topology.ArgMaxLength, fmt.Sprintf("%d of at most %d messages", now.Ready, limit)
	}
	if limit, bounded := effective.Number(topology.ArgMaxLengthBytes); bounded && now.Ready > 1 {
		averageSize := now.ReadyBytes / now.Ready
		isNearlyFull := now.ReadyBytes >= limit/10*9
		nextWouldNotFit := now.ReadyBytes+averageSize > limit
		if isNearlyFull || nextWouldNotFit {
			return topology.ArgMaxLengthBytes, fmt.Sprintf("%s of at most %s", formatBytes(now.ReadyBytes), formatBytes(limit))
		}
	}
	return "", ""
}

// raiseLimitRemedy says how to raise the length limit that argument names. That depends on where the limit is set: a
// policy can be changed, but a queue's argument cannot. If both set the limit, the lower number applies.
func raiseLimitRemedy(q *management.Queue, argument string) string {
	key := strings.TrimPrefix(argument, "x-")
	argumentValue, isArgument := q.Arguments.Number(argument)
	if inForce, _ := q.InForce().Number(argument); isArgument && argumentValue == inForce {
		return "Or move to a new queue without the argument " + argument + ", and set " + key + " by a policy. " +
			"A policy cannot raise an argument, and declaring this queue with another value gets PRECONDITION_FAILED."
	}
	var policies []string
	if q.Policy != "" {
		policies = append(policies, fmt.Sprintf("the policy %q", q.Policy))
	}
	if q.Operator != "" {
		policies = append(policies, fmt.Sprintf("the operator policy %q", q.Operator))
	}
	remedy := "Or raise " + key + " in " + cmp.Or(strings.Join(policies, " or "), "its policy") + "."
	if isArgument {
		remedy += fmt.Sprintf(" That works up to %d, which the queue's argument %s sets.", argumentValue, argument)
	}
	return remedy
}
