package doctor

import (
	"slices"
	"strconv"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
	"github.com/holdfast-mq/holdfast/internal/rules/requeues"
)

// A diagnosis comes from a queue's numbers. This file adds what only RabbitMQ's lists say: the names of its clients, and the
// further steps that depend on its routes and settings.

// consumerTimeoutAdvice is the remedy for a healthy task that outlasts RabbitMQ's consumer timeout. Neither waiting nor
// a restart helps such a task, because its message is delivered again either way.
const consumerTimeoutAdvice = "If a healthy message takes longer than RabbitMQ's consumer timeout (30 minutes by default), raise that timeout: the broker delivers such a message again and again."

func (f *Facts) addRabbitMQFacts(finding *Finding, problem queuestate.Problem, v *vhost, q *management.Queue) {
	switch problem {
	case queuestate.Unconsumed:
		finding.Evidence = append(finding.Evidence, "it has no consumer", f.traffic().growthText(v, q))
		v.adviseOnUnconsumed(finding, q)
	case queuestate.Looping:
		finding.Remedy = slices.Concat(v.requeueRemedy(q), endRequeuesRemedy(requeues.DelayedRetryOf(q.InForce())))
	case queuestate.Standstill, queuestate.Unacknowledged:
		for _, ch := range f.traffic().consumerChannels(q) {
			if ch.now.Unacked > 0 {
				finding.Evidence = append(finding.Evidence, f.traffic().describeClient(ch.now.Name))
			}
		}
		finding.Evidence = append(finding.Evidence, count(q.Consumers, "consumer"))
		if q.Unacked > 0 || finding.Severity == Error && problem == queuestate.Standstill {
			finding.Remedy = append(finding.Remedy, consumerTimeoutAdvice)
		}
	default:
	}
	finding.Evidence = evidenceWithOwner(f, q.VHost, q.Name, finding.Evidence...)
}

func (v *vhost) adviseOnUnconsumed(finding *Finding, q *management.Queue) {
	switch v.roles[q.Name] {
	case RoleFetched: // as PHP workers do. One that is overdue looks the same as a nightly job
		finding.Severity = Info
		finding.Evidence[0] = "its service polls for messages instead of subscribing, and has taken none meanwhile"
		finding.Remedy = []string{"Check that the workers of this queue are running."}
		return
	case RoleLatest: // it may keep the last few messages on purpose, for people to browse
		finding.Severity = Info
	default:
	}
	finding.Remedy[0] = v.warnOfDelayQueue(q.Name) + finding.Remedy[0]
	finding.Remedy = append(finding.Remedy,
		"If it runs, it may read another queue. "+v.hintAtUnusedQueues()+
			"Otherwise its log says why it takes nothing: perhaps its brake has paused it, it waits for a service that is down, or RabbitMQ refuses its login. "+
			"If RabbitMQ has closed its connection, as after missed heartbeats, the broker's log says why. "+
			"Check the login: put the service's own URL into HOLDFAST_BROKER, and type:",
		"holdfast doctor --queue "+textfmt.ShellWord(q.Name))
}

// warnOfDelayQueue begins the remedy for a queue that may delay messages by their own expiration, which the management
// API does not show. [vhost.isDelayQueue] knows such a queue only once its target has had a consumer. The text is empty
// for any other queue, and otherwise ends with a space.
func (v *vhost) warnOfDelayQueue(queue string) string {
	if len(v.onwardTargets(queue)) == 0 || v.isOrWasConsumed(queue) || v.targetIsNamedForFailures(queue) {
		return ""
	}
	return "A delay queue looks the same, and must get no consumer, which would take its messages early. " +
		"So first check whether its publishers set an expiration, to send messages on through its dead-letter exchange. " +
		"If they do, only the queue that gets them needs a consumer. If they do not: "
}

// hintAtUnusedQueues names the work queues that have consumers and have had no message, because a service that reads
// the wrong queue leaves one. It is empty if there are too many to mean anything, and otherwise ends with a space.
func (v *vhost) hintAtUnusedQueues() string {
	v.hintOnce.Do(func() { v.hint = v.describeUnusedQueues() })
	return v.hint
}

func (v *vhost) describeUnusedQueues() string {
	const maxNamed = 3
	var names []string
	for i := range v.queues {
		q := &v.queues[i]
		isUnused := !q.Brief && q.Messages == 0 && q.Totals == management.QueueTotals{} // Brief means without statistics
		if isUnused && v.roles[q.Name] == RoleSource && hasSubscriber(q) && !isTemporary(q) {
			names = append(names, strconv.Quote(q.Name))
		}
	}
	if len(names) == 0 || len(names) > maxNamed {
		return ""
	}
	return "That might be " + textfmt.Or(names) + ", where consumers are idle and RabbitMQ has counted no message. "
}
