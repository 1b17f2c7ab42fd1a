package doctor

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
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
			if role == RoleStrays {
				summary = countWaiting(q.Messages, "message") + " here that could not return from a delay, since their queue or its binding was gone, or the broker has restarted"
			}
			if since, known := f.waitingSince(q); known {
				how := ", the oldest for "
				if since.Equal(q.IdleSince) { // the last use may have been a browse, so the message can be much older
					how += "at least "
				}
				summary += how + formatAge(f.Now.Sub(since))
			}
			if before := v.before[q.Name]; before != nil && q.Messages-before.Messages >= burstThreshold {
				severity = Error // something fails right now
				summary += fmt.Sprintf("; %d of them came within %v", q.Messages-before.Messages, roundSeconds(f.traffic().interval()))
			}
			sources := v.sourcesOfDeadLetters(q.Name)
			evidence := withOwner(f, q.VHost, q.Name, f.traffic().growthText(v, q))
			if len(sources) > 0 {
				evidence = append(evidence, "they can come from "+quoteList(sources))
			}
			if v.hasDrainMark(q.Name) {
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
		found = v.mergeFanouts(found)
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
	case !role.Kept() || q.Type == "stream":
		return false
	case v.hasDrainMark(q.Name):
		return q.Ready > 0 // a failure store empties this queue, so unacknowledged messages are on their way there
	case role == RoleDead && hasSubscriber(q):
		return false
	default:
		return q.Messages > 0
	}
}

// sourcesOfDeadLetters returns the queues whose dead-letter exchange leads to queue.
func (v *vhost) sourcesOfDeadLetters(queue string) []string {
	return slices.Clone(v.deadLetterSources[queue])
}

// withVHostHint returns the steps of a remedy for a holdfast command. Such a command reads only the virtual host in the
// broker's URL, so if there are several, a first step says which to use.
func (v *vhost) withVHostHint(command string) []string {
	if !v.oneOfSeveral {
		return []string{command}
	}
	return []string{fmt.Sprintf("With a broker URL that ends in /%s, for this virtual host:", url.PathEscape(v.name)), command}
}

// browseCommand returns the command that lists the failed messages in queue. sources are the queues whose dead letters
// go there. If there is just one, the command names it as the queue to which the messages belong.
func browseCommand(queue string, role Role, sources []string) string {
	if source, ok := strings.CutSuffix(queue, topology.ParkedSuffix); ok && role == RoleParked {
		return "holdfast parked " + textfmt.ShellOperands(source)
	}
	text := "holdfast parked --from " + textfmt.ShellWord(queue)
	if len(sources) == 1 && role != RoleStrays { // unrouted copies come from a delay queue, but do not belong there
		text += " " + textfmt.ShellOperands(sources[0])
	}
	return text
}

// waitingSince returns since when the first message of q has waited. If neither the broker nor a browse has dated that
// message, it returns the queue's last use, before which the message must have arrived.
func (f *Facts) waitingSince(q *management.Queue) (time.Time, bool) {
	switch {
	case !q.HeadAt.IsZero():
		return q.HeadAt, true
	case !f.Heads[Head{q.VHost, q.Name}].IsZero():
		return f.Heads[Head{q.VHost, q.Name}], true
	default:
		return q.IdleSince, !q.IdleSince.IsZero()
	}
}

// formatAge writes a duration in the largest unit of which it has at least two, such as "36 hours" or "3 days".
func formatAge(d time.Duration) string {
	const day = 24 * time.Hour
	for _, u := range []struct {
		unit time.Duration
		name string
	}{{day, "day"}, {time.Hour, "hour"}, {time.Minute, "minute"}} {
		if d >= 2*u.unit {
			return count(int64(d/u.unit), u.name)
		}
	}
	return count(int64(max(d, 0)/time.Second), "second")
}

// findFillingDisks finds nodes that are short of disk space, and have queues of failed messages that can grow without
// limit.
func findFillingDisks(f *Facts) (found []Finding) {
	for _, n := range f.RabbitMQ.Nodes {
		if !n.Running || n.DiskLimit == 0 {
			continue
		}
		hasPlenty := n.DiskFree > 3*n.DiskLimit
		if hasPlenty || isNearDiskAlarm(n) { // HF040 or HF041 reports the latter
			continue
		}
		kept := f.largestFailureQueues(n.Name)
		if len(kept) == 0 {
			continue
		}
		evidence := []string{fmt.Sprintf("%s free; at %s RabbitMQ blocks all publishers", formatBytes(n.DiskFree), formatBytes(n.DiskLimit))}
		for _, q := range kept {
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
func (f *Facts) largestFailureQueues(node string) (kept []management.Queue) {
	for _, v := range f.vhosts() {
		for _, q := range v.queues {
			canPileUp := v.roles[q.Name].Kept() && !v.hasLengthLimit(q.Name)
			if canPileUp && q.Node == node && q.Messages > 0 {
				kept = append(kept, q)
			}
		}
	}
	slices.SortStableFunc(kept, func(a, b management.Queue) int { return int(b.Bytes - a.Bytes) })
	const maxShown = 3
	return kept[:min(len(kept), maxShown)]
}

// hasLengthLimit reports whether a queue is limited in messages or in bytes, whatever it does when it is full.
func (v *vhost) hasLengthLimit(queue string) bool {
	q := v.index.Queue(queue)
	_, length := q.Number(topology.ArgMaxLength)
	_, bytes := q.Number(topology.ArgMaxLengthBytes)
	return length || bytes
}

func formatBytes(n int64) string {
	const unit = 1 << 20
	if n < unit {
		return fmt.Sprintf("%d bytes", n)
	}
	return fmt.Sprintf("%d MiB", n/unit)
}

// deadLettersInFlight is how many dead letters of a queue RabbitMQ forwards at a time.
const deadLettersInFlight = 32

// hasStuckDeadLetters reports whether the dead letters that a queue still has are stuck, and not just passing. A busy
// queue has some in flight at every snapshot, and RabbitMQ does not count those that arrive at their target.
func hasStuckDeadLetters(before, now *management.Queue) bool {
	if before == nil || before.DeadLetter < minSignificantCount || now.DeadLetter < before.DeadLetter {
		return false
	}
	nothingMoves := before.Ready == 0 && now.Ready == 0 && now.DeadLetter == before.DeadLetter
	tooManyToBeInFlight := before.DeadLetter > deadLettersInFlight
	return nothingMoves || tooManyToBeInFlight
}

// hasOverdueRetries reports whether a delay queue has expired messages in both snapshots, and nothing has left it in
// between. Unlike [hasStuckDeadLetters], it finds even a single message.
func (v *vhost) hasOverdueRetries(now *management.Queue) bool {
	before := v.before[now.Name]
	if role := v.roles[now.Name]; role != RoleRung && role != RoleWaiting {
		return false
	}
	if before == nil || before.DeadLetter == 0 || now.DeadLetter < before.DeadLetter {
		return false
	}
	arrived := now.Totals.Published - before.Totals.Published
	noneHasLeft := now.Messages-before.Messages == arrived
	allHaveExpired := now.Ready == 0
	return noneHasLeft && (arrived > 0 || allHaveExpired)
}

// whyUndeliverable looks for the reason why the dead letters of q cannot leave it: a target that is down or full, or a
// missing route. It blames RabbitMQ itself only if it finds none of those.
func (v *vhost) whyUndeliverable(q *management.Queue) (evidence, remedy string) {
	const soon = " RabbitMQ delivers them within 3 minutes."
	targets := v.certainTargets[q.Name]
	for _, name := range targets {
		target := v.byName[name]
		if target == nil {
			continue
		}
		if !slices.Contains([]string{"running", "idle", "flow", ""}, target.State) {
			return fmt.Sprintf("they go to queue %q, whose state is %s", name, target.State), "Start the nodes of that queue." + soon
		}
		if target.Ready > 0 && v.hasLengthLimit(name) && v.index.Queue(name).RefusesWhenFull() {
			return fmt.Sprintf("they go to queue %q, which refuses messages while it is full", name), "Make room in that queue." + soon
		}
	}
	// A route is proven only if the dead letters' key is known: the queue sets it, or is a delay queue of Holdfast's.
	effective := v.index.Queue(q.Name)
	keyIsKnown := effective.Text(topology.ArgDeadLetterKey) != "" || v.roles[q.Name] == RoleRung
	if len(targets) == 0 || !keyIsKnown {
		exchange, _ := effective.DeadLetter()
		return fmt.Sprintf("they go to exchange %q, and no queue takes them", exchange), "Bind a queue to the exchange, or make room in the one that is full." + soon
	}
	return fmt.Sprintf("their route to %s is in order", quoteList(targets)),
		fmt.Sprintf("RabbitMQ tries again within 3 minutes. If they stay longer, its dead-letter worker has stopped: restart the node %s. "+
			"Its log may have rabbit_fifo_dlx_sup and reached_max_restart_intensity: https://github.com/rabbitmq/rabbitmq-server/issues/16652", cmp.Or(q.Node, "that leads this queue"))
}

// findUndeliverable finds dead letters that cannot leave their queue. With at-least-once dead-lettering, a quorum queue
// keeps each dead letter until its target has taken it. Queue.DeadLetter counts those.
func findUndeliverable(f *Facts) (found []Finding) {
	for _, v := range f.vhosts() {
		for i := range v.queues {
			q := &v.queues[i]
			stuck := hasStuckDeadLetters(v.before[q.Name], q) || v.hasOverdueRetries(q)
			if !stuck || len(v.possibleTargets[q.Name]) == 0 {
				continue // HF001 and HF003 report a queue whose dead letters have no target at all
			}
			evidence, remedy := v.whyUndeliverable(q)
			found = append(found, Finding{
				Severity: Error, Subject: v.subject("queue", q.Name),
				Summary:  fmt.Sprintf("RabbitMQ cannot deliver %s of this queue, and keeps trying", count(q.DeadLetter, "dead letter")),
				Evidence: []string{evidence},
				Notice:   "rejected or delayed messages neither come back nor appear in a dead-letter queue",
				Remedy:   []string{remedy},
			})
		}
	}
	return found
}

// deletingArguments are the queue arguments that delete messages, each with its effect.
var deletingArguments = []struct{ argument, effect string }{
	{topology.ArgMessageTTL, "messages expire"},
	{topology.ArgExpires, "the queue is deleted when nobody uses it"},
	{topology.ArgMaxLength, "it has a length limit"},
	{topology.ArgMaxLengthBytes, "it has a size limit"},
	{topology.ArgDeliveryLimit, "a message is deleted after it was read too often"},
}

// findDeletingRules finds policies and arguments, such as a TTL for all queues, that let RabbitMQ delete failed
// messages.
func findDeletingRules(f *Facts) (found []Finding) {
	for _, v := range f.vhosts() {
		found = append(found, f.findOtherDeletingPolicies(v)...)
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

// deletingRules lists the settings that can delete messages from q, if that is one of the queues in which Holdfast
// keeps messages.
func (v *vhost) deletingRules(q *management.Queue) (rules []deletingRule) {
	role := v.holdfastRole(q.Name)
	if !slices.Contains([]Role{RoleParked, RoleHold, RoleRung, RoleStrays}, role) {
		return nil
	}
	effective := v.index.Queue(q.Name)
	for _, d := range deletingArguments {
		n, deletes := effective.Number(d.argument)
		switch d.argument {
		case topology.ArgMessageTTL:
			own, isArgument := q.Arguments.Number(d.argument)
			isIntendedDelay := role == RoleRung && isArgument && own == n
			deletes = deletes && !isIntendedDelay
		case topology.ArgDeliveryLimit:
			n = deliveryLimitInForce(q)
			isRead := role == RoleParked || role == RoleHold // the limit counts each read by a person or a consumer
			deletes = n >= 0 && isRead
		case topology.ArgMaxLength, topology.ArgMaxLengthBytes:
			deletes = deletes && effective.Text(topology.ArgOverflow) != "reject-publish" // a refused copy loses nothing: its original stays
		}
		if deletes {
			rules = append(rules, newDeletingRule(q, d.effect, d.argument, n))
		}
	}
	return rules
}

// deliveryLimitInForce returns the delivery limit of q, or a negative number if it has none. A policy's limit of 0
// overrides an argument of -1. It needs its own test, because Queue.DeliveryLimit is also 0 if the broker reports no
// limit.
func deliveryLimitInForce(q *management.Queue) int64 {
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
	if asked, set := q.Effective.Number(strings.TrimPrefix(argument, "x-")); !set || asked != n {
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

// findFederated finds federation policies that match Holdfast's own exchanges or queues. They bring in the copies of
// messages that failed at other sites. A consumer cannot notice that by itself, because AMQP does not show policies.
func findFederated(f *Facts) (found []Finding) {
	for _, v := range f.vhosts() {
		for policy, names := range v.federated(f.RabbitMQ) {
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

// federated maps each federation policy to the names of Holdfast's exchanges and queues that it applies to.
func (v *vhost) federated(s *management.Snapshot) map[string][]string {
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
