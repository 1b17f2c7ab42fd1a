package findings

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
)

// This file makes the [QueueReport] on RabbitMQ. The doctor takes two snapshots from the management API, some seconds
// apart. The differences between their counters show what has happened during that "watch". Start with
// [rabbitQueue.report].

const (
	// minWatch is how far apart two snapshots must be for all the doctor's checks of traffic.
	minWatch = 9 * time.Second

	// RabbitMQ updates its statistics at different moments, so they may disagree a little. In a quiet queue, a
	// difference of minSignificant messages is more than that explains.
	minSignificant = 10

	maxListedBindings = 3
)

// rabbitQueue is one queue in the doctor's snapshots of RabbitMQ.
type rabbitQueue struct {
	facts       *doctor.Facts
	now, before *management.Queue // each is nil if its snapshot lacks the queue
}

func newRabbitQueue(facts *doctor.Facts, vhost, name string) rabbitQueue {
	find := func(s *management.Snapshot) *management.Queue {
		if s == nil {
			return nil
		}
		if i := slices.IndexFunc(s.Queues, func(q management.Queue) bool { return q.VHost == vhost && q.Name == name }); i >= 0 {
			return &s.Queues[i]
		}
		return nil
	}
	return rabbitQueue{facts: facts, now: find(facts.RabbitMQ), before: find(facts.Before)}
}

func (q rabbitQueue) report() QueueReport {
	if q.now == nil {
		return Unchecked("RabbitMQ's management API does not list this queue")
	}
	r := QueueReport{NotChecked: deniedLists(q.facts.RabbitMQ)}
	moved, whyUnknown := q.counterGrowth()
	if whyUnknown == "" {
		r.Activity = q.describeTraffic(moved)
		whyUnknown = q.whyDoctorSkipsTraffic()
	}
	r.Activity = append(r.Activity, q.describeConsumers()...)
	r.Activity = append(r.Activity, describeRemovals(q.now)...)
	r.Unwatched = whyUnknown != "" && q.now.Messages > 0
	switch {
	case whyUnknown == "":
		r.Checked = append(r.Checked, "traffic")
	case !q.facts.RabbitMQ.Overview.StatsOff: // if statistics are off, the snapshot already says so
		r.NotChecked = append(r.NotChecked, "whether its consumers finish messages: "+whyUnknown)
	}
	if judged := q.facts.Judgement(q.now.VHost, q.now.Name); judged != nil {
		r.addDiagnosis(judged)
	}
	if q.seesAllClients() {
		r.Checked = append(r.Checked, "consumers")
	}
	r.Checked = append(r.Checked, "dead-lettering")
	if len(q.facts.RabbitMQ.Nodes) > 0 && !q.facts.RabbitMQ.Overview.StatsOff { // alarms are read from the nodes
		r.Checked = append(r.Checked, "alarms")
	}
	return r
}

// seesAllClients is false if the doctor's login lacks the tag monitoring. RabbitMQ then lists no nodes, and only that
// user's own channels.
func (q rabbitQueue) seesAllClients() bool {
	return q.facts.RabbitMQ.ListsClients() && len(q.facts.RabbitMQ.Nodes) > 0
}

// deniedLists tells people which lists of the management API the doctor could not read.
func deniedLists(s *management.Snapshot) (texts []string) {
	for _, text := range s.Denied {
		list, _, _ := strings.Cut(text, ":")
		switch {
		case strings.Contains(list, "permissions"), strings.Contains(list, "policies"):
			// Leave these out. Only the checks of users and policies need them.
		case strings.HasSuffix(list, "may not be read"):
			texts = append(texts, "the broker's alarms, and the clients of other users: give the user the tag monitoring")
		default:
			texts = append(texts, text)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(texts)))
}

// watched returns the time between the two snapshots. Call it only if facts.Before is set.
func (q rabbitQueue) watched() time.Duration {
	return q.facts.RabbitMQ.TakenAt.Sub(q.facts.Before.TakenAt)
}

// counterGrowth returns how the queue's counters have grown between the snapshots, or else why that is not known.
func (q rabbitQueue) counterGrowth() (moved management.QueueTotals, whyUnknown string) {
	overview := q.facts.RabbitMQ.Overview
	switch {
	case overview.StatsOff, overview.RatesMode == "none":
		return moved, "this broker counts no messages (management.rates_mode is none)"
	case q.before == nil || q.watched() < minWatch:
		return moved, "the queue was not watched for long enough; holdfast doctor takes the time"
	case q.now.Brief || q.before.Brief:
		return moved, "this broker has too many queues to give the statistics of each"
	}
	later, earlier := q.now.Totals, q.before.Totals
	moved = management.QueueTotals{
		Published: later.Published - earlier.Published, Delivered: later.Delivered - earlier.Delivered, Automatic: later.Automatic - earlier.Automatic,
		Fetched: later.Fetched - earlier.Fetched, Acked: later.Acked - earlier.Acked, Redelivered: later.Redelivered - earlier.Redelivered,
	}
	if min(moved.Published, moved.Delivered, moved.Automatic, moved.Fetched, moved.Acked, moved.Redelivered) < 0 {
		return moved, "RabbitMQ has just begun to count anew" // a counter has fallen
	}
	return moved, ""
}

// whyDoctorSkipsTraffic says why the doctor's checks of traffic leave this queue out, or returns "".
func (q rabbitQueue) whyDoctorSkipsTraffic() string {
	switch role := q.facts.RoleOf(q.now); {
	case q.now.Type == "stream":
		return "a stream keeps the messages that were read"
	case role == doctor.RoleFetched:
		return "they poll for messages instead of subscribing"
	case role != doctor.RoleSource:
		return "the doctor does not take this for a work queue"
	}
	return ""
}

func (q rabbitQueue) describeTraffic(moved management.QueueTotals) []string {
	text := fmt.Sprintf("in %v: %s published, %s delivered", q.watched().Round(time.Second),
		textfmt.Number(moved.Published), textfmt.Number(deliveries(moved)))
	if moved.Redelivered > 0 {
		text += " (" + textfmt.Number(moved.Redelivered) + " of them again)"
	}
	if onlyAutoAck := moved.Automatic > 0 && moved.Delivered+moved.Acked == 0; !onlyAutoAck {
		text += ", " + textfmt.Number(moved.Acked) + " acknowledged"
	}
	if moved.Published > 0 || q.now.Messages > 0 {
		return []string{text}
	}
	return []string{text, q.describeBindings()}
}

// describeBindings lists the bindings of a queue at which nothing arrives, so that a person can compare them with the
// publisher's keys.
func (q rabbitQueue) describeBindings() string {
	var bindings []string
	for _, b := range q.facts.RabbitMQ.Bindings {
		// Leave out the default exchange, and Holdfast's own exchanges. All others have the role RoleForeign.
		bindsThisQueue := b.VHost == q.now.VHost && b.Destination == q.now.Name && !b.ToExchange
		if bindsThisQueue && b.Source != "" && q.facts.Names.Role(b.Source) == doctor.RoleForeign {
			bindings = append(bindings, fmt.Sprintf("to exchange %q with the key %q", b.Source, b.Key))
		}
	}
	if len(bindings) == 0 {
		return "it is bound to no exchange, so publishers reach it only by its name"
	}
	if more := len(bindings) - maxListedBindings; more > 0 {
		bindings = append(bindings[:maxListedBindings], fmt.Sprintf("in %s", textfmt.Count(more, "other way")))
	}
	return "it is bound " + joinWithAnd(bindings)
}

// failureQueues returns the queue's dead-letter queues, and the queues in which Holdfast parks and holds its messages.
func (q rabbitQueue) failureQueues() (names []string) {
	if q.now == nil {
		return nil
	}
	for i := range q.facts.RabbitMQ.Queues {
		other := &q.facts.RabbitMQ.Queues[i]
		role := q.facts.RoleOf(other)
		isParkedOrHold := other.Name == q.now.Name+".parked" || other.Name == q.now.Name+".hold"
		getsDeadLetters := slices.Contains(q.facts.DeadLetterSources(other.VHost, other.Name), q.now.Name) && role != doctor.RoleSource
		if other.VHost == q.now.VHost && (isParkedOrHold || getsDeadLetters) {
			names = append(names, other.Name)
		}
	}
	return names
}
