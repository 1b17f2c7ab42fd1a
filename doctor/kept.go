package doctor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/internal/shell"
	"github.com/holdfast-mq/holdfast/topology"
)

// keptChecks look at messages that wait: for a person, or for their time.
var keptChecks = []Check{
	{ID: "HF025", Title: "failed messages that pile up on a disk that is filling", Needs: SourceRabbitMQ, Runbook: deadLetterPage, Find: findFilling},
	{ID: "HF026", Title: "dead letters that RabbitMQ cannot deliver", Needs: SourceRabbitMQ, Flow: true, Runbook: deadLetterPage, Find: findUndeliverable},
	{ID: "HF027", Title: "failed messages that wait for a person", Needs: SourceRabbitMQ, Runbook: deadLetterPage, Find: findKept},
	{ID: "HF028", Title: "policy or argument that can delete messages which Holdfast keeps", Needs: SourceRabbitMQ, Runbook: deadLetterPage, Find: findDestroyers},
	{ID: "HF030", Title: "federation policy that matches Holdfast's own exchanges or queues", Needs: SourceRabbitMQ, Runbook: deadLetterPage, Find: findFederated},
	{ID: "HF032", Title: "wait queue in which a short delay can wait for a long one", Needs: SourceRabbitMQ, Runbook: deadLetterPage, Find: findMixedDelays},
}

// burst is how many messages more between two looks are a burst, and not one
// failure or two.
const burst = 10

// findKept says how much waits, wherever it is kept: nobody else does.
func findKept(f *Facts) (found []Finding) {
	for _, v := range f.vhosts() {
		for i := range v.queues {
			q := &v.queues[i]
			role := v.roles[q.Name]
			if !v.keepsSome(q) {
				continue
			}
			severity, summary := Warning, fmt.Sprintf("%s here for a person", wait(q.Messages, "failed message"))
			if role == RoleStrays {
				summary = wait(q.Messages, "message") + " here that could not return from a delay, since their queue or its binding was gone"
			}
			if since, known := f.waitingSince(q); known {
				how := ", the oldest for "
				if since.Equal(q.IdleSince) { // somebody used the queue then, if only to look
					how += "at least "
				}
				summary += how + age(f.Now.Sub(since))
			}
			if before := v.before[q.Name]; before != nil && q.Messages-before.Messages >= burst {
				severity = Error // something fails right now
				summary += fmt.Sprintf("; %d of them came within %v", q.Messages-before.Messages, short(f.traffic().between()))
			}
			from := v.origins(q.Name)
			evidence := withOwner(f, q.VHost, q.Name, f.traffic().growth(v, q))
			if len(from) > 0 {
				evidence = append(evidence, "they come from "+quoted(from))
			}
			if v.drained(q.Name) {
				evidence = append(evidence, "the failure store has not taken them yet: holdfast serve is behind, or does not run")
			}
			if len(evidence) == 0 {
				evidence = []string{"nobody consumes them"}
			}
			found = append(found, Finding{
				Severity: severity, Subject: v.subject("queue", q.Name), Summary: summary + removalNote(q), Evidence: evidence,
				Notice: "these messages have not been processed",
				Remedy: []string{look(q.Name, role, from)},
				Limits: "the doctor cannot see a tool that polls the queue without subscribing",
			})
		}
		found = v.mergeFanouts(found)
	}
	return found
}

// keepsSome reports whether messages wait in a queue for a person.
func (v *vhost) keepsSome(q *managementQueue) bool {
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
func (v *vhost) origins(queue string) (from []string) {
	for _, p := range v.paths {
		if p.Queue != queue && slices.Contains(v.next[p.Queue], queue) {
			from = append(from, p.Queue)
		}
	}
	return from
}

// look is the command that lists the messages of a queue.
func look(queue string, role Role, from []string) string {
	if source, ok := strings.CutSuffix(queue, topology.ParkedSuffix); ok && role == RoleParked {
		return "holdfast parked " + shell.Operands(source)
	}
	text := "holdfast parked --from " + shell.Word(queue)
	if len(from) == 1 {
		text += " " + shell.Operands(from[0])
	}
	return text
}

// waitingSince is how long at least the head of a queue has been there: its own
// timestamp, or that nobody has used the queue since.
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

// age is a duration in its largest unit.
func age(d time.Duration) string {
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

func findFilling(f *Facts) (found []Finding) {
	for _, n := range f.RabbitMQ.Nodes {
		if !n.Running || n.DiskLimit == 0 || n.DiskFree > 3*n.DiskLimit || 2*n.DiskFree < 3*n.DiskLimit { // nearer than that is HF041
			continue
		}
		kept := f.largestKept(n.Name)
		if len(kept) == 0 {
			continue
		}
		evidence := []string{fmt.Sprintf("%s free; at %s RabbitMQ blocks all publishers", size(n.DiskFree), size(n.DiskLimit))}
		for _, q := range kept {
			evidence = append(evidence, fmt.Sprintf("queue %q: %s in %s", q.Name, size(q.Bytes), count(q.Messages, "message")))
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

// largestKept are the queues of a node in which messages wait for a person, the
// largest first.
func (f *Facts) largestKept(node string) (kept []managementQueue) {
	for _, v := range f.vhosts() {
		for _, q := range v.queues {
			if q.Node == node && v.roles[q.Name].Kept() && !v.bounded(q.Name) && q.Messages > 0 {
				kept = append(kept, q)
			}
		}
	}
	slices.SortStableFunc(kept, func(a, b managementQueue) int { return int(b.Bytes - a.Bytes) })
	return kept[:min(len(kept), 3)]
}

// bounded reports whether a queue can only grow to a length or a size. That it may
// drop or refuse what is beyond is another matter.
func (v *vhost) bounded(queue string) bool {
	q := v.index.Queue(queue)
	_, length := q.Number(topology.ArgMaxLength)
	_, bytes := q.Number(topology.ArgMaxLengthBytes)
	return length || bytes
}

func size(n int64) string {
	const unit = 1 << 20
	if n < unit {
		return fmt.Sprintf("%d bytes", n)
	}
	return fmt.Sprintf("%d MiB", n/unit)
}

// deadLettersUnderWay is how many dead letters of a queue RabbitMQ moves at a time.
const deadLettersUnderWay = 32

// stuckDeadLetters tells dead letters that stay from those that pass. A busy queue
// has some under way at every look, and RabbitMQ does not count those that arrive.
func stuckDeadLetters(before, now *managementQueue) bool {
	if before == nil || before.DeadLetter < few || now.DeadLetter < before.DeadLetter {
		return false
	}
	still := before.Ready == 0 && now.Ready == 0 && now.DeadLetter == before.DeadLetter
	return still || before.DeadLetter > deadLettersUnderWay
}

func findUndeliverable(f *Facts) (found []Finding) {
	for _, v := range f.vhosts() {
		for i := range v.queues {
			q := &v.queues[i]
			if !stuckDeadLetters(v.before[q.Name], q) || len(v.possible[q.Name]) == 0 {
				continue // where nothing can take them is HF001 or HF003
			}
			exchange, _ := v.index.Queue(q.Name).DeadLetter()
			found = append(found, Finding{
				Severity: Error, Subject: v.subject("queue", q.Name),
				Summary:  fmt.Sprintf("RabbitMQ cannot deliver %s of this queue, and keeps trying", count(q.DeadLetter, "dead letter")),
				Evidence: []string{fmt.Sprintf("they go to exchange %q, and no queue takes them", exchange)},
				Notice:   "rejected or delayed messages neither come back nor appear in a dead-letter queue",
				Remedy:   []string{"Bind a queue to the exchange, or make room in the one that is full. RabbitMQ delivers them within 3 minutes."},
			})
		}
	}
	return found
}

// destroying are the arguments that remove messages from a queue that is to keep
// them, with what each does.
var destroying = []struct{ argument, does string }{
	{topology.ArgMessageTTL, "messages expire"},
	{topology.ArgExpires, "the queue is deleted when nobody uses it"},
	{topology.ArgMaxLength, "it has a length limit"},
	{topology.ArgMaxLengthBytes, "it has a size limit"},
	{topology.ArgDeliveryLimit, "a message is deleted after it was looked at too often"},
}

func findDestroyers(f *Facts) (found []Finding) {
	for _, v := range f.vhosts() {
		found = append(found, f.otherRemovals(v)...)
		for i := range v.queues {
			q := &v.queues[i]
			evidence := v.destroyers(q)
			if len(evidence) == 0 {
				continue
			}
			found = append(found, Finding{
				Severity: Error, Subject: v.subject("queue", q.Name),
				Summary:  "RabbitMQ can delete messages that this queue must keep",
				Evidence: evidence,
				Notice:   "messages that were parked, held or delayed are gone without a trace",
				Remedy: []string{
					"Change the pattern of the policy so that it leaves out " + shell.Quote(q.Name) + ". These are the policies:",
					"rabbitmqctl list_policies -p " + shell.Word(v.name),
				},
				Limits: "messages that are gone already cannot be counted",
			})
		}
	}
	return found
}

// destroyers are what removes messages from a place of Holdfast's. A rung's own
// TTL is what it is for, and a limit counts only where people look.
func (v *vhost) destroyers(q *managementQueue) (lines []string) {
	role := v.ownRole(q.Name)
	if !slices.Contains([]Role{RoleParked, RoleHold, RoleRung, RoleStrays}, role) {
		return nil
	}
	in := v.index.Queue(q.Name)
	for _, d := range destroying {
		n, ok := in.Number(d.argument)
		own, mine := q.Arguments.Number(d.argument)
		length := d.argument == topology.ArgMaxLength || d.argument == topology.ArgMaxLengthBytes
		switch {
		case !ok, role == RoleRung && d.argument == topology.ArgMessageTTL && mine && own == n:
			continue
		case d.argument == topology.ArgDeliveryLimit && (role != RoleParked || n < 0):
			continue
		case length && in.Text(topology.ArgOverflow) == "reject-publish":
			continue // it refuses instead, and the original stays
		}
		by := "its own argument"
		if !mine || own != n {
			by = fmt.Sprintf("policy %q", policyOf(q.Policy, q.Operator))
		}
		lines = append(lines, fmt.Sprintf("%s: %s = %d, by %s", d.does, d.argument, n, by))
	}
	return lines
}

// findFederated reports what consumers cannot see: AMQP does not show policies.
func findFederated(f *Facts) (found []Finding) {
	for _, v := range f.vhosts() {
		for policy, names := range v.federated(f.RabbitMQ) {
			found = append(found, Finding{
				Severity: Warning, Subject: v.subject("policy", policy),
				Summary:  "it federates Holdfast's own exchanges or queues",
				Evidence: []string{"it matches " + quoted(names)},
				Notice:   "messages that failed at another site also run here, and are parked here",
				Remedy: []string{
					"Change the pattern of the policy so that it leaves them out. These are the policies:",
					"rabbitmqctl list_policies -p " + shell.Word(v.name),
				},
				Limits: "it does no harm if no upstream site uses the same names",
			})
		}
	}
	return found
}

// federated are the names of Holdfast's places that take messages from other sites, by policy.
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
		if q := &v.queues[i]; federates(q.Effective) && v.own(q.Name) {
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
				Evidence: []string{"the queue has no TTL of its own: each message says how long it waits, and only the first one can leave", wait(q.Messages, "message")},
				Notice:   "a retry that should come in a second comes in ten minutes",
				Remedy:   []string{"Use a queue with x-message-ttl for each delay."},
				Limits:   "it does no harm where all messages wait equally long",
			})
		}
	}
	return found
}
