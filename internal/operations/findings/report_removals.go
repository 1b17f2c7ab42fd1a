package findings

import (
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/timetext"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/topology"
)

// RabbitMQ can remove messages that no consumer has got, by a TTL or a length limit. Such a queue looks idle and
// healthy. This file names those settings, and estimates how many messages have gone that way.

// describeRemovals names the settings by which RabbitMQ removes messages that no consumer has got.
func describeRemovals(q *management.Queue) (lines []string) {
	inForce := q.InForce()
	removes := "RabbitMQ deletes"
	if _, has := inForce.DeadLetter(); has {
		removes = "RabbitMQ dead-letters"
	}
	if ttl, has := inForce.Number(topology.ArgMessageTTL); has {
		age := timetext.Exact(time.Duration(ttl) * time.Millisecond)
		lines = append(lines, fmt.Sprintf("%s a message that has waited for %s (%s)", removes, age, whereSet(q, topology.ArgMessageTTL)))
	}
	whenFull := removes + " the oldest messages"
	if inForce.RefusesWhenFull() {
		whenFull = "RabbitMQ refuses new messages"
	}
	for _, length := range []struct{ argument, unit string }{{topology.ArgMaxLength, "message"}, {topology.ArgMaxLengthBytes, "byte"}} {
		if limit, has := inForce.Number(length.argument); has {
			lines = append(lines, fmt.Sprintf("%s beyond %s (%s)", whenFull, textfmt.Amount(limit, length.unit), whereSet(q, length.argument)))
		}
	}
	return lines
}

// whereSet says whether the value that is in force for an argument comes from the queue's declaration, or from which
// policy.
func whereSet(q *management.Queue, argument string) string {
	inForce, _ := q.InForce().Number(argument)
	if own, has := q.Arguments.Number(argument); has && own == inForce {
		return "argument " + argument
	}
	key := strings.TrimPrefix(argument, "x-")
	switch {
	case q.Operator == "":
		return fmt.Sprintf("%s of the policy %q", key, q.Policy)
	case q.Policy == "":
		return fmt.Sprintf("%s of the operator policy %q", key, q.Operator)
	}
	return fmt.Sprintf("%s of the policy %q or the operator policy %q", key, q.Policy, q.Operator)
}

// describeUndelivered reports messages that have left a work queue without a delivery. RabbitMQ has no counter for
// them, so they are the published messages that its other numbers do not explain.
func (q rabbitQueue) describeUndelivered() []string {
	if q.now == nil || q.now.Type == "stream" {
		return nil
	}
	role := q.facts.RoleOf(q.now)
	moved, whyUnknown := q.counterGrowth()
	isWorkQueue := role == doctor.RoleSource || role == doctor.RoleFetched
	if whyUnknown != "" || !isWorkQueue {
		return nil
	}
	// Publishers, consumers and the queue report at different moments, so some seconds of deliveries may be missing.
	// Ignore a difference of that size.
	deliveriesPerSecond := float64(deliveries(moved)) / q.watched().Seconds()
	tolerance := int64(deliveriesPerSecond * minWatch.Seconds())

	// The "watch" is the time between the doctor's two snapshots. There are two estimates for it, and the lower one
	// counts, because each can be too high. undelivered also grows when a requeued message is delivered again.
	// leftUnfinished also includes the messages that a consumer has rejected.
	leftUnfinished := q.before.Messages + moved.Published - moved.Finished() - q.now.Messages
	duringWatch := min(undelivered(q.now)-undelivered(q.before), leftUnfinished)
	beforeWatch := min(undelivered(q.now), undelivered(q.before))

	happened := "left the queue without being delivered"
	happenedDuringWatch := "left the queue in that time without being delivered"
	causes := "A TTL of the queue or of the message, a length limit or a purge does that."
	if refusesAtLimit(q.now) { // a refused message counts as published, although it never entered the queue
		happened = "were neither delivered nor kept"
		happenedDuringWatch = happened + " in that time"
		causes = "RabbitMQ refuses messages while this queue is full. A TTL or a purge looks the same."
	}
	switch {
	case duringWatch >= minSignificant && duringWatch > tolerance:
		return []string{fmt.Sprintf("about %s %s", textfmt.Amount(duringWatch, "message"), happenedDuringWatch), causes}
	case beforeWatch > tolerance && deletesBySetting(q.now): // without such a setting, one old purge would be reported for ever
		return []string{fmt.Sprintf("since RabbitMQ began to count, about %s of %s published messages %s",
			textfmt.Number(beforeWatch), textfmt.Number(q.now.Totals.Published), happened), causes}
	}
	return nil
}

// describeNearLimits reports the limits that a work queue is about to reach. The doctor finds a limit only once it
// costs messages.
func (q rabbitQueue) describeNearLimits() (lines []string) {
	if q.now == nil || q.whyDoctorSkipsTraffic() != "" {
		return nil
	}
	inForce := q.now.InForce()
	for _, length := range []struct {
		argument, unit string
		used           int64
	}{{topology.ArgMaxLength, "message", q.now.Ready}, {topology.ArgMaxLengthBytes, "byte", q.now.ReadyBytes}} {
		if limit, has := inForce.Number(length.argument); has && limit > 1 && length.used*4 >= limit*3 {
			lines = append(lines, fmt.Sprintf("it is at or near its length limit, with %s of %s", textfmt.Number(length.used), textfmt.Amount(limit, length.unit)))
		}
	}
	moved, whyUnknown := q.counterGrowth()
	if whyUnknown != "" {
		return lines
	}
	if milliseconds, has := inForce.Number(topology.ArgMessageTTL); has && min(q.now.Ready, q.before.Ready) > 0 {
		ttl := time.Duration(milliseconds) * time.Millisecond
		// Without a delivery, assume that one was about to come. That errs towards a short wait.
		if wait := q.watched() / time.Duration(max(deliveries(moved), 1)) * time.Duration(q.now.Ready); wait >= ttl/4*3 {
			lines = append(lines, "at this pace, messages wait for about as long as its TTL of "+timetext.Exact(ttl)+" or longer, so some may expire. "+q.adviseOnExpiry())
		}
	}
	if _, deadLetters := inForce.DeadLetter(); moved.Redelivered > 0 && q.now.DeliveryLimit > 0 && !deadLetters {
		lines = append(lines, fmt.Sprintf("messages come again, and RabbitMQ deletes one that passes the delivery limit of %d, because the queue has no dead-letter exchange", q.now.DeliveryLimit))
	}
	return lines
}

func (q rabbitQueue) adviseOnExpiry() string {
	if q.now.IsSingleActive() && q.now.Consumers > q.now.Passing {
		return "Make the handler faster, or raise the TTL"
	}
	return "Add consumers, or raise the TTL"
}

func refusesAtLimit(q *management.Queue) bool {
	inForce := q.InForce()
	_, limitsMessages := inForce.Number(topology.ArgMaxLength)
	_, limitsBytes := inForce.Number(topology.ArgMaxLengthBytes)
	return inForce.RefusesWhenFull() && (limitsMessages || limitsBytes)
}

func deliveries(t management.QueueTotals) int64 { return t.Delivered + t.Automatic + t.Fetched }

// undelivered counts the published messages that have had no first delivery, and do not wait for one.
func undelivered(q *management.Queue) int64 {
	firstDeliveries := deliveries(q.Totals) - q.Totals.Redelivered
	return q.Totals.Published - firstDeliveries - q.Ready
}

// deletesBySetting reports whether q has a TTL or a length limit, and no dead-letter exchange.
func deletesBySetting(q *management.Queue) bool {
	_, deadLetters := q.InForce().DeadLetter()
	return !deadLetters && len(describeRemovals(q)) > 0
}
