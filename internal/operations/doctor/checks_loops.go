package doctor

import (
	"slices"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/rules/requeues"
	"github.com/holdfast-mq/holdfast/topology"
)

// Loop describes messages that the consumers of a RabbitMQ queue get again and again. A slow loop does not show in two
// snapshots, so whoever gathers the facts finds it from the broker's recent statistics, or by reading messages.
type Loop struct {
	Delayed  bool     // they come back through a delay queue, and not by a requeue
	Sure     bool     // false if a restart or a passing failure would look the same
	Evidence []string // lines for [Finding].Evidence
}

// findLoops combines the loops that two snapshots show with those in [Facts].Loops. If both have a queue, the more
// severe finding wins.
//
// HF038 does not find a service that publishes a message to its delay queues without end, because the broker sees each
// copy as a new message.
func findLoops(f *Facts) []Finding {
	found := findJudged("HF038")(f)
	for _, v := range f.vhosts() {
		for i := range v.queues {
			queue := v.queues[i].Name
			loop, has := f.Loops[Head{v.name, queue}]
			if !has || v.isOrWasConsumedByHoldfast(queue) { // a Holdfast consumer parks a message that keeps failing
				continue
			}
			finding := loopFinding(f, v, queue, loop)
			earlier := slices.IndexFunc(found, func(other Finding) bool { return other.Subject == finding.Subject })
			if earlier < 0 {
				found = append(found, finding)
			} else if finding.Severity > found[earlier].Severity {
				found[earlier] = finding
			}
		}
	}
	return found
}

func loopFinding(f *Facts, v *vhost, queue string, loop Loop) Finding {
	finding := Finding{
		Severity: Error, Subject: v.subject("queue", queue),
		Summary:  "its consumers get the same messages again and again, as when one makes them crash",
		Evidence: evidenceWithOwner(f, v.name, queue, truncateList(loop.Evidence)...),
		Notice:   "these messages are not processed, and others may wait behind them. A restart does not help",
		Remedy:   append(v.requeueRemedy(v.byName[queue]), consumerTimeoutAdvice),
	}
	if loop.Delayed {
		finding.Severity = Warning
		finding.Summary = "its consumers reject the same messages again and again, and a delay queue sends them back"
		finding.Notice = "these messages are not processed, and reach no dead-letter queue"
		finding.Remedy = append([]string{ifOneMessageFails}, v.withVHostHint(parkCommand(queue))...)
		finding.Limits = "a service that counts these rounds itself looks the same"
	}
	if !loop.Sure {
		finding.Severity = Info
		finding.Summary = "its consumers may be getting the same messages again and again"
		finding.Limits = "one check cannot tell this from a restart, or from failures that pass. To watch longer, give --observe 1m"
	}
	return finding
}

// parkCommand returns the command that shows a queue's failing message and parks it, which moves it to a separate queue
// where it waits for a person.
func parkCommand(queue string) string { return "holdfast park " + textfmt.ShellOperands(queue) }

// These are steps of a remedy. ifOneMessageFails leads up to [parkCommand].
const (
	seeServiceLog     = "The service's log says why. If it waits for something that is down, fix that."
	ifOneMessageFails = seeServiceLog + " If it fails on a message, see that one and park it:"
)

// requeueRemedy returns the remedy for messages that come straight back to their queue. To park such a message, the
// consumers must stop. RabbitMQ may then delete an auto-delete or server-named queue, so holdfast park refuses those.
func (v *vhost) requeueRemedy(q *management.Queue) []string {
	isAutoDelete := q.Delete
	if isAutoDelete || topology.ServerNamed(q.Name) {
		return []string{seeServiceLog + " Holdfast cannot park a message of a queue that is auto-delete, or that RabbitMQ has named."}
	}
	return append([]string{ifOneMessageFails}, v.withVHostHint(parkCommand(q.Name))...)
}

// endRequeuesRemedy says how to change the service so that a failing message no longer returns without end.
func endRequeuesRemedy(retry requeues.DelayedRetry) []string {
	if retry.IsSet() {
		return []string{"Then make the service use basic.reject. This queue's delayed retry and delivery limit do not apply to basic.nack."}
	}
	return []string{
		"Then make the service reject what it cannot process (requeue=false), into a dead-letter queue.",
		"With Spring AMQP: spring.rabbitmq.listener.simple.default-requeue-rejected=false",
	}
}
