package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/queuerole"
	"github.com/holdfast-mq/holdfast/internal/rules/requeues"
	"github.com/holdfast-mq/holdfast/topology"
)

// consumerChecks find RabbitMQ queues whose messages do not reach a consumer, or are not finished by it.
var consumerChecks = []Check{
	{ID: "HF020", Title: "messages that nobody consumes", Needs: SourceRabbitMQ, Flow: true, Runbook: crashRunbook, Find: findUnconsumed},
	{ID: "HF022", Title: "consumers that are stuck", Needs: SourceRabbitMQ, Flow: true, Runbook: crashRunbook, Find: findStuck},
	{ID: "HF033", Title: "consumer without acknowledgements, which loses messages when it stops", Needs: SourceRabbitMQ, Runbook: crashRunbook, Find: findAutoAck},
	{ID: "HF037", Title: "consumers that finish no message", Needs: SourceRabbitMQ, Flow: true, Runbook: crashRunbook, Find: findNothingFinished},
	{ID: "HF038", Title: "messages that consumers put back again and again", Needs: SourceRabbitMQ, Flow: true, Runbook: "poison-message.md", Find: findLoops},
	{ID: "HF039", Title: "one consumer that is stuck among others that work", Needs: SourceRabbitMQ, Flow: true, Runbook: crashRunbook, Find: findOneStuck},
	{ID: "HF045", Title: "backlog that grows", Needs: SourceRabbitMQ, Flow: true, Runbook: crashRunbook, Find: findBacklogs},
	{ID: "HF047", Title: "queue that is full", Needs: SourceRabbitMQ, Flow: true, Runbook: deadLetterRunbook, Find: findFull},
	{ID: "HF049", Title: "unacknowledged messages that no client has, in a cluster before RabbitMQ 4.3", Needs: SourceRabbitMQ, Flow: true, Runbook: brokerRunbook, Find: findStuckDeliveries},
	{ID: "HF073", Title: "published messages that reach no queue", Needs: SourceRabbitMQ, Runbook: bindingRunbook, Find: findUnroutable},
}

const crashRunbook = "consumer-crash.md"

// findUnconsumed finds work queues that have messages and no consumer.
func findUnconsumed(f *Facts) (found []Finding) {
	if f.RabbitMQ.Overview.StatsOff {
		return nil // every queue seems to have no consumer
	}
	found = f.findUnfetched()
	for _, v := range f.vhosts() {
		for i := range v.queues {
			q := &v.queues[i]
			role := v.roles[q.Name]
			expectsConsumer := (role == RoleSource || role == RoleLatest) && q.Type != "stream"
			if !expectsConsumer || q.Consumers > 0 || q.Ready+q.Unacked == 0 {
				continue
			}
			if before := v.before[q.Name]; before != nil && before.Consumers > 0 {
				continue // its consumer has only just left, so the service may be restarting
			}
			severity := Error
			if role == RoleLatest {
				severity = Info // it may keep the last few messages on purpose, for people to browse
			}
			found = append(found, Finding{
				Severity: severity, Subject: v.subject("queue", q.Name),
				Summary:  fmt.Sprintf("nobody consumes this queue, and %s in it", countWaiting(q.Ready+q.Unacked, "message")),
				Evidence: withOwner(f, q.VHost, q.Name, "it has no consumer", f.traffic().growthText(v, q)),
				Notice:   "these messages are not processed, and nobody gets an error",
				Remedy: []string{
					"Start the service that consumes it. If it runs, its log says why it takes nothing: perhaps it waits for a service that is down, or RabbitMQ refuses its login. " +
						"If RabbitMQ has closed its connection, as after missed heartbeats, the broker's log says why. " +
						"Check the login: put the service's own URL into HOLDFAST_BROKER, and type:",
					"holdfast doctor --queue " + textfmt.ShellWord(q.Name),
				},
				Limits: "a consumer that comes and goes, such as a nightly job, looks the same between its runs",
			})
		}
	}
	return found
}

// findUnfetched finds queues that a service polls with basic.get, as PHP workers do, and that nobody polled between the
// snapshots although messages waited. It reports at Info, because an overdue worker looks the same as a nightly job.
func (f *Facts) findUnfetched() (found []Finding) {
	if !f.canCompare() {
		return nil
	}
	for _, v := range f.vhosts() {
		for i := range v.queues {
			q := &v.queues[i]
			before := v.before[q.Name]
			if v.roles[q.Name] != RoleFetched || before == nil {
				continue
			}
			messagesWaited := before.Ready != 0 && q.Ready != 0
			wasPolled := q.Totals.Fetched > before.Totals.Fetched
			if !messagesWaited || wasPolled {
				continue
			}
			found = append(found, Finding{
				Severity: Info, Subject: v.subject("queue", q.Name),
				Summary:  fmt.Sprintf("nobody has asked for messages of this queue for %v, and %s in it", roundSeconds(f.traffic().interval()), countWaiting(q.Ready, "message")),
				Evidence: withOwner(f, q.VHost, q.Name, "its service polls for messages instead of subscribing", f.traffic().growthText(v, q)),
				Notice:   "nothing, if a job comes for them later; otherwise the work is not done",
				Remedy:   []string{"Check that the workers of this queue are running."},
				Limits:   "a job that comes now and then looks the same between its runs",
			})
		}
	}
	return found
}

// countWaiting is "1 message waits" or "2 messages wait".
func countWaiting(n int64, noun string) string {
	if n == 1 {
		return count(n, noun) + " waits"
	}
	return count(n, noun) + " wait"
}

// consumerChannel is the channel of a consumer, as both snapshots have it.
type consumerChannel struct{ now, before *management.Channel }

// consumerChannels returns the channels that consume a queue, each once. It leaves out a channel that one snapshot
// lacks.
func (t traffic) consumerChannels(q *management.Queue) (all []consumerChannel) {
	seen := map[string]bool{}
	for _, c := range t.latest.Consumers {
		if c.VHost == q.VHost && c.Queue == q.Name && !seen[c.Channel] {
			seen[c.Channel] = true
			if now, before := t.channelInBoth(c.Channel); now != nil && before != nil {
				all = append(all, consumerChannel{now, before})
			}
		}
	}
	return all
}

// stalled reports whether the channel has held messages since the first snapshot, and has acknowledged none.
func (ch consumerChannel) stalled() bool {
	return ch.now.Acked == ch.before.Acked && ch.now.Unacked > 0 && ch.now.Unacked == ch.before.Unacked
}

// stuckAfter is how long one message may take before its consumer counts as stuck,
// whatever it usually does.
const stuckAfter = 10 * time.Minute

// stalledAtPrefetch reports whether the channel is stalled with its prefetch full.
func (ch consumerChannel) stalledAtPrefetch() bool {
	return ch.stalled() && ch.now.Prefetch > 0 && ch.now.Unacked >= ch.now.Prefetch
}

// mayBeBlockedBy reports whether ch may be what blocks a stalled queue, by holding its messages without finishing them.
func (q queueDelta) mayBeBlockedBy(ch consumerChannel) bool {
	if ch.stalled() {
		return true
	}
	// A channel with several consumers may be working on other queues, so its counters do not show a stall of this one.
	isSharedAndBusy := ch.now.Consumers > 1 && ch.now.Unacked > 0
	queueStandsStill := q.now.Unacked > 0 && q.now.Unacked == q.before.Unacked
	return isSharedAndBusy && queueStandsStill
}

// waitsBehindOtherQueues reports whether the queue may just be waiting for its turn. A worker such as Celery's consumes
// several queues on one channel, and usually finishes messages in the order of their arrival. So slow messages of one
// queue delay the others. The sign is that the busy channels all have several consumers, and in both snapshots had more
// unacknowledged messages than this queue accounts for.
func (q queueDelta) waitsBehindOtherQueues(channels []consumerChannel) bool {
	var unackedNow, unackedBefore int64
	for _, ch := range channels {
		if ch.now.Unacked > 0 && ch.now.Consumers < 2 {
			return false
		}
		unackedNow += ch.now.Unacked
		unackedBefore += ch.before.Unacked
	}
	return unackedNow > q.now.Unacked && unackedBefore > q.before.Unacked
}

// sharedChannelAdvice returns the severity and the remedy for a queue that may just be waiting for its turn on a shared
// channel. Until [stuckAfter], that is only a remark.
func sharedChannelAdvice(stall time.Duration, severity Severity) (Severity, string) {
	if stall <= stuckAfter {
		severity = Info
	}
	return severity, "See whether its consumers are busy with their other queues. If so, give this queue its own consumers. If not, restart them."
}

// blockingClients describes the clients that may be blocking a stalled queue.
func (q queueDelta) blockingClients() (names []string) {
	for _, ch := range q.consumerChannels(q.now) {
		if q.mayBeBlockedBy(ch) {
			names = append(names, q.describeClient(ch.now.Name))
		}
	}
	return names
}

// consumerTimeoutAdvice is the remedy for a healthy task that outlasts RabbitMQ's consumer timeout. Its message comes
// back whether one waits or restarts the consumer.
const consumerTimeoutAdvice = "If a healthy message takes longer than RabbitMQ's consumer timeout (30 minutes by default), raise that timeout: the broker delivers such a message again and again."

// findStuck finds queues that have consumers and waiting messages, but in which nothing moves. It leaves a queue whose
// messages certainly loop to [findLoops].
func findStuck(f *Facts) (found []Finding) {
	for _, q := range f.queueDeltas() {
		if q.now.Consumers == 0 || !q.stalled() || f.Loops[Head{q.now.VHost, q.now.Name}].Sure {
			continue
		}
		evidence := q.blockingClients()
		stall, severity := q.stallDuration(q.path(), q.now.Totals.Finished(), q.consumerChannels(q.now)...)
		whatConsumersDo := "hold " + count(q.now.Unacked, "unacknowledged message") + " and have finished none for " + formatAge(stall)
		remedy := "Restart these clients. The messages that they hold return to the queue."
		switch {
		case len(evidence) == 0 && q.now.Unacked+q.before.Unacked > 0:
			continue // the channels' unacknowledged messages have changed, so they have done something
		case len(evidence) == 0:
			whatConsumersDo = "have been given no message for " + formatAge(stall)
			remedy = "Restart its consumers, unless they are busy with another queue."
			evidence = []string{count(q.now.Consumers, "consumer")}
		}
		if q.waitsBehindOtherQueues(q.consumerChannels(q.now)) {
			severity, remedy = sharedChannelAdvice(stall, severity)
		}
		summary := "its consumers are stuck: they " + whatConsumersDo
		if severity == Info {
			summary = "its consumers " + whatConsumersDo
			remedy = "Nothing, if some messages take that long. Otherwise: " + remedy
		}
		remedies := []string{remedy}
		if q.now.Unacked > 0 {
			remedies = append(remedies, consumerTimeoutAdvice)
		}
		found = append(found, Finding{
			Severity: severity, Subject: q.subject(),
			Summary:  summary + ", while " + countWaiting(q.now.Ready, "message"),
			Evidence: withOwner(f, q.now.VHost, q.now.Name, truncateList(evidence)...),
			Notice:   "work from this queue has stopped, although its consumers look healthy",
			Remedy:   remedies,
			Limits:   "a message that takes much longer than all others within the last hour looks the same",
		})
	}
	return found
}

// findOneStuck finds a stalled consumer on a queue whose other consumers work. Some messages take much
// longer than others, so it reports at Info until [stuckAfter].
func findOneStuck(f *Facts) (found []Finding) {
	for _, q := range f.queueDeltas() {
		if q.delta.Acked == 0 || q.now.Consumers < 2 {
			continue
		}
		severity := Info
		var evidence []string
		for _, ch := range q.consumerChannels(q.now) {
			if !ch.stalledAtPrefetch() {
				continue
			}
			evidence = append(evidence, q.describeClient(ch.now.Name))
			if stall, _ := q.stallDuration(management.PathOfChannel(ch.now.Name), ch.now.Acked, ch); stall >= stuckAfter {
				severity = Error
			}
		}
		if len(evidence) == 0 {
			continue
		}
		found = append(found, Finding{
			Severity: severity, Subject: q.subject(),
			Summary:  fmt.Sprintf("%d of its %d consumers finished nothing while the others went on", len(evidence), q.now.Consumers),
			Evidence: withOwner(f, q.now.VHost, q.now.Name, truncateList(evidence)...),
			Notice:   "some messages are not processed, while all others are",
			Remedy:   []string{"If this continues, restart these clients. The messages that they hold return to the queue."},
			Limits:   "a message that takes much longer than others looks the same, for 10 minutes",
		})
	}
	return found
}

// minSignificantCount is the fewest messages from which the checks draw a conclusion.
const minSignificantCount = 5

// requeued returns a lower bound on the messages that were requeued between the snapshots. It is 0 unless there were
// more than twice as many redeliveries as acknowledgements.
func (q queueDelta) requeued() int64 {
	if q.delta.Redelivered <= 2*q.delta.Acked {
		return 0
	}
	// Each redelivered message was acknowledged, is still unacknowledged, or was requeued again. The second term keeps
	// a restart from looking like a loop: a restarted consumer gets each of its unacknowledged messages once more.
	return q.delta.Redelivered - q.delta.Acked - max(q.before.Unacked, q.now.Unacked)
}

// findRequeueLoops finds queues whose consumers requeued messages again and again between the snapshots.
func findRequeueLoops(f *Facts) (found []Finding) {
	for _, q := range f.queueDeltas() {
		requeued := q.requeued()
		retry := requeues.DelayedRetryOf(q.now.InForce())
		if requeued <= 1 || retry.Explains(q.redeliveries()) {
			continue
		}
		severity := Error
		if requeued < minSignificantCount {
			severity = Info // a consumer that keeps restarting looks the same
		}
		found = append(found, Finding{
			Severity: severity, Subject: q.subject(),
			Summary:  "its consumers put messages back that they cannot process, and get them again at once",
			Evidence: withOwner(f, q.now.VHost, q.now.Name, fmt.Sprintf("in %v: %d deliveries of messages that were delivered before, %d acknowledged", roundSeconds(q.interval()), q.delta.Redelivered, q.delta.Acked)),
			Notice:   "the service is busy with messages that fail, and the others are late",
			Remedy:   slices.Concat(q.requeueRemedy(q.now), endRequeuesRemedy(retry)),
		})
	}
	return found
}

// redeliveries returns the numbers from which [requeues.DelayedRetry.Explains] decides whether the redeliveries are
// bounded retries.
func (q queueDelta) redeliveries() requeues.Redeliveries {
	return requeues.Redeliveries{
		Count: q.requeued(), Period: q.interval(), MostDelayed: max(q.before.Delayed, q.now.Delayed), Undelayed: q.now.Ready + q.now.Unacked,
	}
}

// endRequeuesRemedy says how to change the service so that a failing message no longer returns without end. retry is
// the queue's delayed retry, a setting of quorum queues since RabbitMQ 4.3.
func endRequeuesRemedy(retry requeues.DelayedRetry) []string {
	if retry.IsSet() {
		return []string{"Then make the service use basic.reject. This queue's delayed retry and delivery limit do not apply to basic.nack."}
	}
	return []string{
		"Then make the service reject what it cannot process (requeue=false), into a dead-letter queue.",
		"With Spring AMQP: spring.rabbitmq.listener.simple.default-requeue-rejected=false",
	}
}

// findNothingFinished finds consumers that take messages and acknowledge none. If their unacknowledged messages pile
// up, they may forget to acknowledge. If not, they may reject every message.
func findNothingFinished(f *Facts) (found []Finding) {
	for _, q := range f.queueDeltas() {
		takesWithoutAck := q.delta.Delivered >= minSignificantCount && q.delta.Acked == 0
		if !takesWithoutAck || q.requeued() > 1 { // findRequeueLoops reports requeues
			continue
		}
		var finding Finding
		switch {
		case q.now.Unacked > q.before.Unacked:
			finding = q.missingAcksFinding()
		case q.rejectsNewMessages():
			finding = Finding{
				Severity: Error, Summary: "its consumers reject every message",
				Remedy: []string{"The service's log says why. Rejected messages are in its dead-letter queue, if it has one."},
			}
		default:
			continue
		}
		finding.Subject = q.subject()
		finding.Evidence = withOwner(f, q.now.VHost, q.now.Name,
			fmt.Sprintf("in %v: %d delivered, 0 acknowledged", roundSeconds(q.interval()), q.delta.Delivered), count(q.now.Unacked, "unacknowledged message"))
		finding.Notice = "the work may be done, and will be done again after the next restart; or it is not done at all"
		found = append(found, finding)
	}
	return found
}

// rejectsNewMessages rules out two harmless causes of deliveries without acknowledgements. A restarted consumer gets
// only redeliveries at first. A consumer that acknowledges in batches may have done so just before the first snapshot.
func (q queueDelta) rejectsNewMessages() bool {
	firstDeliveries := q.delta.Delivered - q.delta.Redelivered
	return firstDeliveries >= minSignificantCount && q.rejected() >= minSignificantCount
}

// missingAcksFinding begins the finding for consumers whose unacknowledged messages pile up. A consumer that
// acknowledges many messages at once looks the same, so the severity depends on how long this has lasted.
func (q queueDelta) missingAcksFinding() Finding {
	channels := q.consumerChannels(q.now)
	stall, severity := q.stallDuration(q.path(), q.now.Totals.Finished(), channels...)
	limits := "a consumer that acknowledges many messages at once, as Flink does at its checkpoints, looks the same for 10 minutes"
	remedy := q.unacknowledgedRemedy()
	if q.waitsBehindOtherQueues(channels) {
		severity, remedy = sharedChannelAdvice(stall, severity)
	}
	if q.holdsDelayedTasks() {
		severity = Info
		limits = "a worker that hangs looks the same, until messages wait in the queue"
		remedy = "Nothing, if these are delayed tasks: Celery and dramatiq acknowledge them only when they are due."
	}
	return Finding{
		Severity: severity, Summary: "its consumers take messages, and have acknowledged none for " + formatAge(stall),
		Remedy: []string{remedy}, Limits: limits,
	}
}

// unacknowledgedRemedy is the remedy for consumers that acknowledge nothing. It names the restart last, because a
// restart does not cure a missing acknowledgement, and repeats all the work.
func (q queueDelta) unacknowledgedRemedy() string {
	check := "Check that their code acknowledges each message."
	if q.hasConsumerWithoutPrefetch() {
		check = "They have no prefetch, so they get messages even if they never acknowledge. Check that their code acknowledges each message, and set a prefetch."
	}
	return check + " Restart them only after that, or if they hang: all their unacknowledged messages then run again."
}

// hasConsumerWithoutPrefetch reports whether the queue has a consumer that neither its own prefetch nor its channel's
// limits.
func (q queueDelta) hasConsumerWithoutPrefetch() bool {
	return slices.ContainsFunc(q.latest.Consumers, func(c management.Consumer) bool {
		if c.VHost != q.now.VHost || c.Queue != q.now.Name || c.Prefetch > 0 {
			return false
		}
		channel, _ := q.channelInBoth(c.Channel)
		return channel != nil && channel.Global == 0
	})
}

// holdsDelayedTasks reports whether the unacknowledged messages may be tasks that are not due yet. Celery and dramatiq
// take such tasks from the queue at once, and acknowledge them only when they are due.
func (q queueDelta) holdsDelayedTasks() bool {
	takesAll := q.now.Ready == 0 || q.before.Ready == 0
	return takesAll && queuerole.WithDelayedTasks(q.latest, q.now.VHost)[q.now.Name]
}

// findAutoAck finds durable queues that somebody consumes without acknowledgements.
func findAutoAck(f *Facts) (found []Finding) {
	reported := map[Head]bool{}
	for _, c := range f.RabbitMQ.Consumers {
		v := f.vhost(c.VHost)
		if v == nil || c.Ack || reported[Head{c.VHost, c.Queue}] {
			continue
		}
		q := v.byName[c.Queue]
		if q == nil || isTemporary(q) {
			continue
		}
		reported[Head{c.VHost, c.Queue}] = true
		severity := Warning
		ttl, hasTTL := v.index.Queue(c.Queue).Number(topology.ArgMessageTTL)
		isShortLived := hasTTL && ttl <= maxBacklogTime.Milliseconds()
		if isShortLived && !v.hasDeadLetterExchange(c.Queue) {
			severity = Info // the queue soon deletes these messages anyway, so auto-ack is probably deliberate
		}
		found = append(found, Finding{
			Severity: severity, Subject: v.subject("queue", c.Queue),
			Summary:  "a consumer uses auto-ack, so it loses the messages that it holds whenever it stops",
			Evidence: withOwner(f, c.VHost, c.Queue, f.traffic().describeClient(c.Channel)),
			Notice:   "a few messages vanish at each restart or crash of that consumer",
			Remedy:   []string{"Consume with manual acknowledgements (auto_ack=false), unless losing messages is fine."},
		})
	}
	return found
}

// maxBacklogTime is how long a backlog may take to clear before somebody has to know.
const maxBacklogTime = 10 * time.Minute

// findBacklogs finds queues that grow although their consumers work, and whose backlog would take long to clear. A
// burst looks the same, so it warns only once the queue has grown for [maxBacklogTime].
func findBacklogs(f *Facts) (found []Finding) {
	for _, q := range f.queueDeltas() {
		growth := q.now.Messages - q.before.Messages // not Ready: consumers without a prefetch hold the whole backlog
		if q.now.Consumers == 0 || q.delta.Acked == 0 || growth < 2*minSignificantCount {
			continue
		}
		timeToClear := time.Duration(float64(q.interval()) * float64(q.now.Messages) / float64(q.delta.Acked))
		if timeToClear < maxBacklogTime {
			continue
		}
		severity := Info
		if q.growingFor(q.path()) >= maxBacklogTime {
			severity = Warning
		}
		found = append(found, Finding{
			Severity: severity, Subject: q.subject(),
			Summary: fmt.Sprintf("it gets messages faster than its consumers finish them: %s, %d more than %v ago", countWaiting(q.now.Messages, "message"), growth, roundSeconds(q.interval())),
			Evidence: withOwner(f, q.now.VHost, q.now.Name,
				fmt.Sprintf("%s acknowledged %d in that time: at this pace the backlog takes %v", count(q.now.Consumers, "consumer"), q.delta.Acked, timeToClear.Round(time.Minute))),
			Notice: "work from this queue is late, and falls further behind",
			Remedy: []string{q.backlogRemedy()},
			Limits: "a burst looks the same, for 10 minutes",
		})
	}
	return found
}

// backlogRemedy advises more consumers. If most of the backlog is prefetched, it also advises a restart, because a new
// consumer gets none of the messages that others hold.
func (q queueDelta) backlogRemedy() string {
	if q.now.Unacked <= q.now.Ready {
		return "Start more consumers, or find out why each message takes so long."
	}
	return fmt.Sprintf("Its consumers already hold %d of these messages, which new consumers cannot get. "+
		"Restart them with a small prefetch, and start more. Or find out why each message takes so long.", q.now.Unacked)
}

// atLimit returns the argument of the length limit that the queue has reached, or is within 10% of, and a text that
// says how full it is. Both are empty if it has room. A queue for just one message keeps the latest on purpose, and does
// not count.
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
	own, isArgument := q.Arguments.Number(argument)
	if inForce, _ := q.InForce().Number(argument); isArgument && own == inForce {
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
		remedy += fmt.Sprintf(" That works up to %d, which the queue's argument %s sets.", own, argument)
	}
	return remedy
}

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
		found = append(found, Finding{
			Severity: severity, Subject: q.subject(),
			Summary:  fmt.Sprintf("this queue is full, and RabbitMQ %s", consequence),
			Evidence: withOwner(f, q.now.VHost, q.now.Name, fmt.Sprintf("%s; %d published in %v", fill, q.delta.Published, roundSeconds(q.interval()))),
			Notice:   "these messages are never processed",
			Remedy:   []string{"Let the consumers catch up: start more, or restart those that are stuck.", raiseLimitRemedy(q.now, argument)},
			Limits:   "some queues keep only the latest messages on purpose",
		})
	}
	return found
}
