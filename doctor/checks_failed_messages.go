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

// failedMessageChecks cover messages that wait for a person, or for a delay to end.
var failedMessageChecks = []Check{
	{ID: "HF025", Title: "failed messages that pile up on a disk that is filling", Needs: SourceRabbitMQ, Runbook: deadLetterPage, Find: findFillingDisks},
	{ID: "HF026", Title: "dead letters that RabbitMQ cannot deliver", Needs: SourceRabbitMQ, Flow: true, Runbook: deadLetterPage, Find: findUndeliverable},
	{ID: "HF027", Title: "failed messages that wait for a person", Needs: SourceRabbitMQ, Runbook: deadLetterPage, Find: findWaitingFailures},
	{ID: "HF028", Title: "policy or argument that can delete messages which Holdfast keeps", Needs: SourceRabbitMQ, Runbook: deadLetterPage, Find: findDeletingRules},
	{ID: "HF030", Title: "federation policy that matches Holdfast's own exchanges or queues", Needs: SourceRabbitMQ, Runbook: deadLetterPage, Find: findFederated},
	{ID: "HF032", Title: "delay queue in which a short delay can wait for a long one", Needs: SourceRabbitMQ, Runbook: deadLetterPage, Find: findMixedDelays},
}

// burstThreshold is how many new failed messages between two snapshots count as a burst.
const burstThreshold = 10

// findWaitingFailures reports the failed messages in every queue that stores some, because nothing else does.
func findWaitingFailures(f *Facts) (found []Finding) {
	for _, v := range f.vhosts() {
		for i := range v.queues {
			q := &v.queues[i]
			role := v.roles[q.Name]
			if !v.hasWaitingFailures(q) {
				continue
			}
			severity, summary := Warning, fmt.Sprintf("%s here for a person", countWaiting(q.Messages, "failed message"))
			if role == RoleStrays {
				summary = countWaiting(q.Messages, "message") + " here that could not return from a delay, since their queue or its binding was gone, or the broker has restarted"
			}
			if since, known := f.waitingSince(q); known {
				how := ", the oldest for "
				if since.Equal(q.IdleSince) { // somebody used the queue then, if only to look
					how += "at least "
				}
				summary += how + formatAge(f.Now.Sub(since))
			}
			if before := v.before[q.Name]; before != nil && q.Messages-before.Messages >= burstThreshold {
				severity = Error // something fails right now
				summary += fmt.Sprintf("; %d of them came within %v", q.Messages-before.Messages, roundSeconds(f.traffic().interval()))
			}
			from := v.origins(q.Name)
			evidence := withOwner(f, q.VHost, q.Name, f.traffic().growthText(v, q))
			if len(from) > 0 {
				evidence = append(evidence, "they can come from "+quoteList(from))
			}
			if v.drained(q.Name) {
				evidence = append(evidence, "the failure store has not taken them yet: holdfast serve is behind, or does not run")
			}
			if role == RoleDead && v.onlyNamedForFailures(q.Name) {
				evidence = append(evidence, "only its name says that they have failed: if they are events for a service, that service is down")
			}
			if len(evidence) == 0 {
				evidence = []string{"the doctor sees no consumer"}
			}
			found = append(found, Finding{
				Severity: severity, Subject: v.subject("queue", q.Name), Summary: summary + removalNote(q), Evidence: evidence,
				Notice: "these messages have not been processed",
				Remedy: v.inThisVHost(browseCommand(q.Name, role, from)),
				Limits: "the doctor cannot see a tool that polls the queue without subscribing",
			})
		}
		found = v.mergeFanouts(found)
	}
	return found
}

// failureStreams is for [Report.Blind]. A stream keeps processed messages, so its length proves nothing.
func (f *Facts) failureStreams() (blind []string) {
	for _, v := range f.vhosts() {
		for i := range v.queues {
			q := &v.queues[i]
			if q.Type != "stream" {
				continue
			}
			name := strings.TrimRight(strings.TrimSuffix(strings.ToLower(q.Name), "stream"), "._:-")
			if queuename.ForFailures(name) || len(v.origins(q.Name)) > 0 {
				blind = append(blind, "failed messages in "+v.subject("stream", q.Name)+": Holdfast does not read streams; use a stream client")
			}
		}
	}
	return blind
}

// hasWaitingFailures reports whether messages wait in a queue for a person.
func (v *vhost) hasWaitingFailures(q *managementQueue) bool {
	switch role := v.roles[q.Name]; {
	case !role.Kept() || q.Type == "stream":
		return false
	case v.drained(q.Name):
		return q.Ready > 0 // the others are on their way into the store
	default:
		return q.Messages > 0 && (role != RoleDead || q.Consumers <= q.Passing)
	}
}

// origins are the queues whose failed messages a queue keeps, as far as
// dead-letter exchanges tell.
func (v *vhost) origins(queue string) []string { return slices.Clone(v.deadLetterSources[queue]) }

// inThisVHost returns a remedy with a command that reads only the virtual host of the broker's URL.
func (v *vhost) inThisVHost(command string) []string {
	if !v.oneOfSeveral {
		return []string{command}
	}
	return []string{fmt.Sprintf("With a broker URL that ends in /%s, for this virtual host:", url.PathEscape(v.name)), command}
}

// browseCommand is the command that lists the messages of a queue.
func browseCommand(queue string, role Role, from []string) string {
	if source, ok := strings.CutSuffix(queue, topology.ParkedSuffix); ok && role == RoleParked {
		return "holdfast parked " + textfmt.ShellOperands(source)
	}
	text := "holdfast parked --from " + textfmt.ShellWord(queue)
	if len(from) == 1 && role != RoleStrays { // those come through a delay queue, but belong to its source
		text += " " + textfmt.ShellOperands(from[0])
	}
	return text
}

// waitingSince returns a time since which the first message has certainly waited: its timestamp, or
// the queue's last use.
func (f *Facts) waitingSince(q *managementQueue) (time.Time, bool) {
	switch {
	case !q.HeadAt.IsZero():
		return q.HeadAt, true
	case !f.Heads[Head{q.VHost, q.Name}].IsZero():
		return f.Heads[Head{q.VHost, q.Name}], true
	default:
		return q.IdleSince, !q.IdleSince.IsZero()
	}
}

// formatAge is a duration in its largest unit.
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
	return count(int64(max(d, 0)/second), "second")
}

func findFillingDisks(f *Facts) (found []Finding) {
	for _, n := range f.RabbitMQ.Nodes {
		if !n.Running || n.DiskLimit == 0 || n.DiskFree > 3*n.DiskLimit || 2*n.DiskFree < 3*n.DiskLimit { // nearer than that is HF041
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

// largestFailureQueues are the queues of a node in which messages wait for a person, the
// largest first.
func (f *Facts) largestFailureQueues(node string) (kept []managementQueue) {
	for _, v := range f.vhosts() {
		for _, q := range v.queues {
			if q.Node == node && v.roles[q.Name].Kept() && !v.hasLengthLimit(q.Name) && q.Messages > 0 {
				kept = append(kept, q)
			}
		}
	}
	slices.SortStableFunc(kept, func(a, b managementQueue) int { return int(b.Bytes - a.Bytes) })
	return kept[:min(len(kept), 3)]
}

// hasLengthLimit reports whether a queue can only grow to a length or a size. That it may
// drop or refuse what is beyond is another matter.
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

// deadLettersInFlight is how many dead letters of a queue RabbitMQ moves at a time.
const deadLettersInFlight = 32

// stuckDeadLetters tells dead letters that stay from those that pass. A busy queue has some under way
// at every snapshot, and RabbitMQ does not count those that arrive.
func stuckDeadLetters(before, now *managementQueue) bool {
	if before == nil || before.DeadLetter < minSignificant || now.DeadLetter < before.DeadLetter {
		return false
	}
	still := before.Ready == 0 && now.Ready == 0 && now.DeadLetter == before.DeadLetter
	return still || before.DeadLetter > deadLettersInFlight
}

// overdueRetries finds even one: a delay queue has expired messages in both snapshots, and nothing has left it.
func (v *vhost) overdueRetries(now *managementQueue) bool {
	before := v.before[now.Name]
	if role := v.roles[now.Name]; role != RoleRung && role != RoleWaiting {
		return false
	}
	if before == nil || before.DeadLetter == 0 || now.DeadLetter < before.DeadLetter {
		return false
	}
	arrived := now.Totals.Published - before.Totals.Published
	return now.Messages-before.Messages == arrived && (arrived > 0 || now.Ready == 0)
}

// whyUndeliverable blames the broker only if the route and the targets are in order.
func (v *vhost) whyUndeliverable(q *managementQueue) (evidence, remedy string) {
	const soon = " RabbitMQ delivers them within 3 minutes."
	targets := v.certainTargets[q.Name]
	for _, name := range targets {
		switch target := v.byName[name]; {
		case target == nil:
		case !slices.Contains([]string{"running", "idle", "flow", ""}, target.State):
			return fmt.Sprintf("they go to queue %q, whose state is %s", name, target.State), "Start the nodes of that queue." + soon
		case target.Ready > 0 && v.hasLengthLimit(name) && v.index.Queue(name).RefusesWhenFull():
			return fmt.Sprintf("they go to queue %q, which refuses messages while it is full", name), "Make room in that queue." + soon
		}
	}
	exchange, _ := v.index.Queue(q.Name).DeadLetter()
	hasFixedKey := v.index.Queue(q.Name).Text(topology.ArgDeadLetterKey) != ""
	if len(targets) == 0 || !hasFixedKey && v.roles[q.Name] != RoleRung {
		return fmt.Sprintf("they go to exchange %q, and no queue takes them", exchange), "Bind a queue to the exchange, or make room in the one that is full." + soon
	}
	return fmt.Sprintf("their route to %s is in order", quoteList(targets)),
		fmt.Sprintf("RabbitMQ tries again within 3 minutes. If they stay longer, its dead-letter worker has stopped: restart the node %s. "+
			"Its log may have rabbit_fifo_dlx_sup and reached_max_restart_intensity: https://github.com/rabbitmq/rabbitmq-server/issues/16652", cmp.Or(q.Node, "that leads this queue"))
}

func findUndeliverable(f *Facts) (found []Finding) {
	for _, v := range f.vhosts() {
		for i := range v.queues {
			q := &v.queues[i]
			stuck := stuckDeadLetters(v.before[q.Name], q) || v.overdueRetries(q)
			if !stuck || len(v.possibleTargets[q.Name]) == 0 {
				continue // where nothing can take them is HF001 or HF003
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
var deletingArguments = []struct{ argument, does string }{
	{topology.ArgMessageTTL, "messages expire"},
	{topology.ArgExpires, "the queue is deleted when nobody uses it"},
	{topology.ArgMaxLength, "it has a length limit"},
	{topology.ArgMaxLengthBytes, "it has a size limit"},
	{topology.ArgDeliveryLimit, "a message is deleted after it was read too often"},
}

func findDeletingRules(f *Facts) (found []Finding) {
	for _, v := range f.vhosts() {
		found = append(found, f.otherRemovals(v)...)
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

// deletingRules lists the rules that delete messages from one of Holdfast's queues. A delay queue's
// own TTL is intended, and a delivery limit matters only where people or consumers read.
func (v *vhost) deletingRules(q *managementQueue) (rules []deletingRule) {
	role := v.holdfastRole(q.Name)
	if !slices.Contains([]Role{RoleParked, RoleHold, RoleRung, RoleStrays}, role) {
		return nil
	}
	in := v.index.Queue(q.Name)
	for _, d := range deletingArguments {
		n, deletes := in.Number(d.argument)
		switch d.argument {
		case topology.ArgMessageTTL:
			own, mine := q.Arguments.Number(d.argument)
			deletes = deletes && (role != RoleRung || !mine || own != n)
		case topology.ArgDeliveryLimit:
			n = deliveryLimitInForce(q)
			deletes = n >= 0 && (role == RoleParked || role == RoleHold)
		case topology.ArgMaxLength, topology.ArgMaxLengthBytes:
			deletes = deletes && in.Text(topology.ArgOverflow) != "reject-publish" // that refuses instead, and the original stays
		}
		if deletes {
			rules = append(rules, newDeletingRule(q, d.does, d.argument, n))
		}
	}
	return rules
}

// deliveryLimitInForce is negative if there is none. A policy's limit of 0 beats an argument of -1, and looks like none reported.
func deliveryLimitInForce(q *managementQueue) int64 {
	if n, ok := q.Effective.Number("delivery-limit"); ok && n == 0 {
		return 0
	}
	if n, ok := q.InForce().Number(topology.ArgDeliveryLimit); ok {
		return n
	}
	return -1
}

func newDeletingRule(q *managementQueue, does, argument string, n int64) deletingRule {
	text := fmt.Sprintf("%s: %s = %d, by ", does, argument, n)
	if own, mine := q.Arguments.Number(argument); mine && own == n {
		return deletingRule{text: text + "its own argument"}
	}
	if asked, set := q.Effective.Number(strings.TrimPrefix(argument, "x-")); !set || asked != n {
		return deletingRule{text: text + "RabbitMQ's default"}
	}
	return deletingRule{text: text + fmt.Sprintf("policy %q", cmp.Or(q.Policy, q.Operator)), byPolicy: true}
}

func (v *vhost) deletingRemedy(q *managementQueue, rules []deletingRule) (remedy []string) {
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

// findFederated reports what consumers cannot see: AMQP does not show policies.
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

// federated are the names of Holdfast's exchanges and queues that take messages from other sites, by policy.
func (v *vhost) federated(s *management.Snapshot) map[string][]string {
	names := map[string][]string{}
	for _, e := range s.Exchanges {
		if e.VHost != v.name || !federates(definitionOf(e, s.Policies)) {
			continue
		}
		if role := v.names.Role(e.Name); role != RoleForeign && role != RoleParked && role != RoleHold { // no exchange of ours ends so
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

func findMixedDelays(f *Facts) (found []Finding) {
	for _, v := range f.vhosts() {
		for i := range v.queues {
			q := &v.queues[i]
			if _, ttl := v.index.Queue(q.Name).Number(topology.ArgMessageTTL); ttl || v.roles[q.Name] != RoleWaiting {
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
