package doctor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/rules/policies"
	"github.com/holdfast-mq/holdfast/topology"
)

// failedMessageChecks inspect the RabbitMQ queues in which failed messages wait, either for a person or for a retry.
// Those are dead-letter queues and delay queues, and Holdfast's own: a parked queue keeps messages for a person, and a
// hold queue keeps them through an outage.
var failedMessageChecks = []Check{
	{ID: "HF025", Title: "failed messages that pile up on a disk that is filling", Needs: SourceRabbitMQ, Runbook: deadLetterRunbook, Find: findFillingDisks},
	{ID: "HF026", Title: "dead letters that RabbitMQ cannot deliver", Needs: SourceRabbitMQ, Flow: true, Runbook: deadLetterRunbook, Find: findUndeliverable},
	{ID: "HF027", Title: "failed messages that wait for a person", Needs: SourceRabbitMQ, Runbook: deadLetterRunbook, Find: findWaitingFailures},
	{ID: "HF028", Title: "policy or argument that can delete messages which Holdfast keeps", Needs: SourceRabbitMQ, Runbook: deadLetterRunbook, Find: findDeletingRules},
	{ID: "HF030", Title: "federation policy that matches Holdfast's own exchanges or queues", Needs: SourceRabbitMQ, Runbook: deadLetterRunbook, Find: findFederated},
	{ID: "HF032", Title: "delay queue in which a short delay can wait for a long one", Needs: SourceRabbitMQ, Runbook: deadLetterRunbook, Find: findMixedDelays},
}

// burstThreshold is how many new failed messages between two snapshots count as a burst.
const burstThreshold = 10

// findWaitingFailures reports each queue in which failed messages wait for a person. A burst of new ones is an error.
func findWaitingFailures(f *Facts) (found []Finding) {
	for _, v := range f.vhosts() {
		for i := range v.queues {
			q := &v.queues[i]
			role := v.roles[q.Name]
			if !v.hasWaitingFailures(q) {
				continue
			}
			severity := Warning
			summary := fmt.Sprintf("%s here for a person", countWaiting(q.Messages, "failed message"))
			if role == RoleStrays { // Holdfast's queue for retries that could not be routed back
				summary = countWaiting(q.Messages, "message") + " here that could not return from a delay, since their queue or its binding was gone, or the broker has restarted"
			}
			if since, known := f.waitingSince(q); known {
				ageIntro := ", the oldest for "
				if since.Equal(q.IdleSince) { // we only know the queue's last use, and the message can be much older
					ageIntro += "at least "
				}
				summary += ageIntro + formatAge(f.Now.Sub(since))
			}
			if before := v.before[q.Name]; before != nil && q.Messages-before.Messages >= burstThreshold {
				severity = Error // something fails right now
				summary += fmt.Sprintf("; %d of them came within %v", q.Messages-before.Messages, roundSeconds(f.traffic().interval()))
			}
			sources := v.sourcesOfDeadLetters(q.Name)
			evidence := evidenceWithOwner(f, q.VHost, q.Name, f.traffic().growthText(v, q))
			if len(sources) > 0 {
				evidence = append(evidence, "they can come from "+quoteList(sources))
			}
			if v.isDrainedByStore(q.Name) {
				evidence = append(evidence, "the failure store has not taken them yet: holdfast serve is behind, or does not run")
			}
			if role == RoleDead && v.hasOnlyAmbiguousName(q.Name) {
				evidence = append(evidence, "only its name says that they have failed: if they are events for a service, that service is down")
			}
			if len(evidence) == 0 {
				evidence = []string{"the doctor sees no consumer"}
			}
			found = append(found, Finding{
				Severity: severity, Subject: v.subject("queue", q.Name), Summary: summary + removalNote(q), Evidence: evidence,
				Notice: "these messages have not been processed",
				Remedy: v.withVHostHint(browseCommand(q.Name, role, sources)),
				Limits: "the doctor cannot see a tool that polls the queue without subscribing",
			})
		}
		found = v.mergeFanouts(found) // queues that get the same dead letters from a fanout share one finding
	}
	return found
}

// streamBlindSpots lists, for [Report.Blind], the streams that seem to get failed messages. A stream also keeps
// processed messages, so its length does not tell whether any wait.
func (f *Facts) streamBlindSpots() (blind []string) {
	for _, v := range f.vhosts() {
		for i := range v.queues {
			q := &v.queues[i]
			if q.Type != "stream" {
				continue
			}
			// Judge a name such as orders.dlq.stream by what precedes "stream".
			name := strings.TrimRight(strings.TrimSuffix(strings.ToLower(q.Name), "stream"), "._:-")
			if queuename.ForFailures(name) || len(v.sourcesOfDeadLetters(q.Name)) > 0 {
				blind = append(blind, "failed messages in "+v.subject("stream", q.Name)+": Holdfast does not read streams; use a stream client")
			}
		}
	}
	return blind
}

// hasWaitingFailures reports whether messages wait in a queue for a person.
func (v *vhost) hasWaitingFailures(q *management.Queue) bool {
	role := v.roles[q.Name]
	switch {
	case !role.Kept(): // not a parked queue, a dead-letter queue or the like
		return false
	case q.Type == "stream": // see [Facts.streamBlindSpots]
		return false
	case v.isDrainedByStore(q.Name):
		return q.Ready > 0 // holdfast serve empties this queue into a database: unacknowledged messages are on their way
	case role == RoleDead && hasSubscriber(q):
		return false // that consumer deals with them
	default:
		return q.Messages > 0
	}
}

// browseCommand returns the command that lists the failed messages in queue. sources are the queues whose dead letters
// go there. If there is just one, the command names it as the queue to which the messages belong.
func browseCommand(queue string, role Role, sources []string) string {
	if source, ok := strings.CutSuffix(queue, topology.ParkedSuffix); ok && role == RoleParked {
		return "holdfast parked " + textfmt.ShellOperands(source)
	}
	text := "holdfast parked --from " + textfmt.ShellWord(queue)
	if len(sources) == 1 && role != RoleStrays { // unrouted retries come from a delay queue, but do not belong there
		text += " " + textfmt.ShellOperands(sources[0])
	}
	return text
}

// waitingSince returns since when the first message of q has waited. If neither the broker nor a browse has dated that
// message, it returns the queue's last use, before which the message must have arrived.
func (f *Facts) waitingSince(q *management.Queue) (time.Time, bool) {
	foundByBrowse := f.Heads[Head{q.VHost, q.Name}]
	switch {
	case !q.HeadAt.IsZero():
		return q.HeadAt, true
	case !foundByBrowse.IsZero():
		return foundByBrowse, true
	default:
		return q.IdleSince, !q.IdleSince.IsZero()
	}
}

// findFillingDisks finds nodes that are short of disk space, and have queues of failed messages that can grow without
// limit.
func findFillingDisks(f *Facts) (found []Finding) {
	for _, n := range f.RabbitMQ.Nodes {
		if !n.Running || n.DiskLimit == 0 {
			continue
		}
		hasPlenty := n.DiskFree > 3*n.DiskLimit // DiskLimit is the free space at which RabbitMQ blocks publishers
		if hasPlenty || isNearDiskAlarm(n) {    // HF040 and HF041 report a disk alarm, and its approach
			continue
		}
		largest := f.largestFailureQueues(n.Name)
		if len(largest) == 0 {
			continue
		}
		evidence := []string{fmt.Sprintf("%s free; at %s RabbitMQ blocks all publishers", formatBytes(n.DiskFree), formatBytes(n.DiskLimit))}
		for _, q := range largest {
			evidence = append(evidence, fmt.Sprintf("queue %q: %s in %s", q.Name, formatBytes(q.Bytes), count(q.Messages, "message")))
		}
		found = append(found, Finding{
			Severity: Warning, Subject: fmt.Sprintf("node %q", n.Name),
			Summary:  "its disk is filling up, and nothing limits the failed messages on it",
			Evidence: evidence,
			Notice:   "nothing yet; once the disk is full every publisher is blocked",
			Remedy:   []string{"Save old failed messages in a file and remove them: holdfast export --help", "Or give the node more disk."},
			Limits:   "the doctor cannot see what else uses the disk",
		})
	}
	return found
}

// largestFailureQueues returns the largest queues of a node in which messages wait for a person, and which have no
// length limit.
func (f *Facts) largestFailureQueues(node string) (largest []management.Queue) {
	for _, v := range f.vhosts() {
		for _, q := range v.queues {
			canPileUp := v.roles[q.Name].Kept() && !v.hasLengthLimit(q.Name)
			if canPileUp && q.Node == node && q.Messages > 0 {
				largest = append(largest, q)
			}
		}
	}
	slices.SortStableFunc(largest, func(a, b management.Queue) int { return int(b.Bytes - a.Bytes) })
	const maxShown = 3
	return largest[:min(len(largest), maxShown)]
}

// findFederated finds federation policies that match Holdfast's own exchanges or queues. Such a policy brings in
// messages that failed at other sites. A consumer cannot notice that by itself, because AMQP does not show policies.
func findFederated(f *Facts) (found []Finding) {
	for _, v := range f.vhosts() {
		for policy, names := range v.federatedByPolicy(f.RabbitMQ) {
			found = append(found, Finding{
				Severity: Warning, Subject: v.subject("policy", policy),
				Summary:  "it federates Holdfast's own exchanges or queues",
				Evidence: []string{"it matches " + quoteList(names)},
				Notice:   "messages that failed at another site also run here, and are parked here",
				Remedy: []string{
					"Change the pattern of the policy so that it leaves them out. These are the policies:",
					"rabbitmqctl list_policies -p " + textfmt.ShellWord(v.name),
				},
				Limits: "it does no harm if no upstream site uses the same names",
			})
		}
	}
	return found
}

// federatedByPolicy maps each federation policy to the names of Holdfast's exchanges and queues that it applies to.
func (v *vhost) federatedByPolicy(s *management.Snapshot) map[string][]string {
	names := map[string][]string{}
	for _, e := range s.Exchanges {
		if e.VHost != v.name || !federates(policyDefinitionOf(e, s.Policies)) {
			continue
		}
		role := v.names.Role(e.Name)
		isQueueRole := role == RoleParked || role == RoleHold // Holdfast has no exchange that ends in .parked or .hold
		if role != RoleForeign && !isQueueRole {
			names[e.Policy] = append(names[e.Policy], e.Name)
		}
	}
	for i := range v.queues {
		if q := &v.queues[i]; federates(q.Effective) && v.isHoldfastQueue(q.Name) {
			names[q.Policy] = append(names[q.Policy], q.Name)
		}
	}
	return names
}

func federates(policy management.Arguments) bool {
	return policy["federation-upstream"] != nil || policy["federation-upstream-set"] != nil || policy["federation-upstream-pattern"] != nil
}

// findMixedDelays finds delay queues without a TTL of their own, in which each message brings its own expiration.
// RabbitMQ expires only the message at the head of a queue, so a long delay blocks the shorter ones behind it.
func findMixedDelays(f *Facts) (found []Finding) {
	for _, v := range f.vhosts() {
		for i := range v.queues {
			q := &v.queues[i]
			if v.roles[q.Name] != RoleWaiting || v.hasTTL(q.Name) {
				continue
			}
			found = append(found, Finding{
				Severity: Info, Subject: v.subject("queue", q.Name),
				Summary:  "a short delay in this queue can wait for a long one",
				Evidence: []string{"the queue has no TTL of its own: each message says how long it waits, and only the first one can leave", countWaiting(q.Messages, "message")},
				Notice:   "a retry that should come in a second comes in ten minutes",
				Remedy:   []string{"Use a queue with x-message-ttl for each delay."},
				Limits:   "it does no harm where all messages wait equally long",
			})
		}
	}
	return found
}

// removalNote returns a suffix for a finding's summary that says when RabbitMQ removes the messages in q, or "".
func removalNote(q *management.Queue) string {
	if when := policies.Removals(q); when != "" {
		return "; RabbitMQ removes them " + when
	}
	return ""
}
