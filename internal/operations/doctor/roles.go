package doctor

import (
	"regexp"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/rules/queuerole"
	"github.com/holdfast-mq/holdfast/topology"
)

// A queue without a consumer is a fault if it is a work queue, and normal if it is a delay queue or a dead-letter
// queue. RabbitMQ does not say what a queue is for, so this file infers a [Role] from routes, consumers and names.
// Start at [vhost.findRoles].

// Role is the purpose of a queue or an exchange. The set is closed.
type Role string

// The roles of queues that Holdfast has not declared.
const (
	RoleSource  Role = "source"  // a work queue, to which a service subscribes
	RoleFetched Role = "fetched" // a work queue that a service polls with basic.get
	RoleWaiting Role = "waiting" // a delay queue: its messages expire into another queue
	RoleLatest  Role = "latest"  // it keeps only the last few messages, and has had no consumer
	RoleReply   Role = "reply"   // it belongs to one client, which may be away, as a reply queue does
	RoleDead    Role = "dead"    // a dead-letter queue
)

// The roles of Holdfast's own queues and exchanges. When a message fails, a Holdfast consumer publishes a copy of it
// to a delay, hold or parked queue. One more role, [topology.PlaceOrder], has no constant here.
const (
	RoleForeign Role = ""                           // not Holdfast's
	RoleRung         = Role(topology.PlaceRung)     // a delay queue, in which copies wait for a retry
	RoleHold         = Role(topology.PlaceHold)     // a queue in which copies wait out an outage
	RoleParked       = Role(topology.PlaceParked)   // a queue in which copies wait for a person
	RoleStrays       = Role(topology.PlaceUnrouted) // the queue of copies that could not return to their work queue
	RoleReturn       = Role(topology.PlaceReturn)   // an exchange through which copies return to their work queue
	RoleReplay       = Role(topology.PlaceReplay)   // an exchange through which a person replays messages
	RoleBox          = Role(topology.PlaceReceipts) // a queue of consumers' reports on replayed messages
	RoleRoot         = Role(topology.PlaceExchange) // the exchange to which copies are published
)

// Kept reports whether messages in such a queue wait for a person.
func (r Role) Kept() bool { return r == RoleParked || r == RoleDead || r == RoleStrays }

// mayBeWorkQueue reports whether a service may consume a queue with this role. That includes [RoleLatest], because a
// work queue with a length limit looks the same while its consumer is down.
func (r Role) mayBeWorkQueue() bool { return r == RoleSource || r == RoleFetched || r == RoleLatest }

// RoleOf says what a queue of the snapshot is for. It judges by the queue's routes, by who has consumed it, and by its
// name. If the snapshot lacks the queue's virtual host, it assumes a work queue.
func (f *Facts) RoleOf(q *management.Queue) Role {
	if v := f.vhost(q.VHost); v != nil {
		return v.roles[q.Name]
	}
	return RoleSource
}

// ConsumedDeadLetters returns the queues of a virtual host that get the dead letters of a work queue, and that have a
// consumer of their own, other than Holdfast's. Their role is [RoleSource] and not [RoleDead], since that consumer can
// fail like any other.
func (f *Facts) ConsumedDeadLetters(vhost string) map[string]bool {
	v := f.vhost(vhost)
	if v == nil {
		return nil
	}
	found := map[string]bool{}
	for queue, reached := range v.deadLetterTargets {
		if v.roles[queue] != RoleSource && v.roles[queue] != RoleFetched {
			continue
		}
		for _, next := range reached {
			if v.deadLettersStayIn(queue, next) && v.roles[next] == RoleSource && !v.isOrWasConsumedByHoldfast(next) {
				found[next] = true
			}
		}
	}
	return found
}

// findRoles fills in v.roles. It first judges each queue alone. Then it finds the dead-letter queues that only a route
// reveals. That must come second, because the target of a delay queue is a work queue, and not a dead-letter queue.
func (v *vhost) findRoles() {
	v.roles = map[string]Role{}
	for i := range v.queues {
		v.roles[v.queues[i].Name] = v.initialRole(&v.queues[i])
	}
	for queue, reached := range v.deadLetterTargets {
		if v.roles[queue] == RoleWaiting || v.roles[queue] == RoleRung {
			continue
		}
		for _, next := range reached {
			mayBeDeadLetterQueue := slices.Contains([]Role{RoleSource, RoleFetched, RoleReply}, v.roles[next])
			if mayBeDeadLetterQueue && v.deadLettersStayIn(queue, next) && !v.hasService(next) {
				v.roles[next] = RoleDead
			}
		}
	}
}

// deadLettersStayIn reports whether the dead letters of queue come to rest in next, and are not sent on.
func (v *vhost) deadLettersStayIn(queue, next string) bool {
	if !v.hasDeadLetterExchange(next) {
		return true
	}
	// A dead-letter policy for all queues also covers the dead-letter queue, and gives it a route to itself.
	onward := v.deadLetterTargets[next]
	leadsToItself := slices.Contains(onward, next)
	leadsBack := slices.Contains(onward, queue)
	return leadsToItself && !leadsBack
}

// initialRole returns the role of a queue as far as it does not depend on the roles of other queues. The first case
// that applies wins.
func (v *vhost) initialRole(q *management.Queue) Role {
	if role := v.holdfastRole(q.Name); role != RoleForeign {
		return role
	}
	switch {
	case q.Type == "stream":
		return RoleSource // a stream also keeps processed messages, so its messages are no sign of failures
	case v.isDrainedByStore(q.Name) && !v.isOrWasConsumedByHoldfast(q.Name):
		return RoleDead // its consumer is no service, but holdfast serve, which moves failed messages into a database
	case v.isDelayQueue(q):
		return RoleWaiting
	case v.isReplyQueue(q):
		return RoleReply
	case !v.hasService(q.Name) && (v.isDeadLetterQueueByName(q.Name) || v.getsOnlyUnroutable(q.Name)):
		return RoleDead
	case v.keepsOnlyLatest(q):
		return RoleLatest
	case isPolled(q):
		return RoleFetched
	default:
		return RoleSource
	}
}

// holdfastRole returns the role of a queue that Holdfast has declared, and otherwise [RoleForeign]. Other applications
// may also have names that end in .parked or .hold, so such a queue counts only if it is bound to Holdfast's exchange.
func (v *vhost) holdfastRole(queue string) Role {
	role := v.names.Role(queue)
	if role != RoleParked && role != RoleHold {
		return role
	}
	if slices.ContainsFunc(v.index.To(queue), func(b *topology.Binding) bool { return v.names.Role(b.Source) == RoleRoot }) {
		return role
	}
	return RoleForeign
}

// isHoldfastQueue reports whether Holdfast declared the queue.
func (v *vhost) isHoldfastQueue(queue string) bool { return v.holdfastRole(queue) != RoleForeign }

// hasService reports whether a service subscribes to a queue now, or a Holdfast consumer once did. It ignores past
// deliveries, because people who browse failed messages cause deliveries too.
func (v *vhost) hasService(queue string) bool {
	q := v.byName[queue]
	if q == nil {
		return false
	}
	return hasSubscriber(q) || v.isOrWasConsumedByHoldfast(queue)
}

// isOrWasConsumed reports whether a queue has a service, or its counters show that it had one. A service takes messages
// for good. People who browse a queue requeue its messages, so they cause more redeliveries than acknowledgements.
func (v *vhost) isOrWasConsumed(queue string) bool {
	q := v.byName[queue]
	if q == nil {
		return false
	}
	hadAutoAckConsumer := q.Totals.Automatic > 0
	wasConsumed := hadAutoAckConsumer || q.Totals.Acked > q.Totals.Redelivered
	return v.hasService(queue) || wasConsumed
}

// isPolled reports whether a service seems to poll a queue: it has no subscriber, and basic.get has fetched more than
// half as many messages as were finished.
func isPolled(q *management.Queue) bool {
	finished := q.Totals.Finished()
	return !hasSubscriber(q) && finished > 0 && 2*q.Totals.Fetched > finished
}

// isDelayQueue reports whether a queue exists to let its messages expire into another queue. Such a queue has a
// dead-letter exchange, and no service has consumed it. The usual further sign is a TTL, or a route to a queue that a
// service consumes.
func (v *vhost) isDelayQueue(q *management.Queue) bool {
	if !v.hasDeadLetterExchange(q.Name) || v.isOrWasConsumed(q.Name) {
		return false
	}
	if v.targetIsNamedForFailures(q.Name) {
		return false // a queue with a dead-letter queue is a work queue, even if its service is down
	}
	if v.statsOff && delayNames.MatchString(q.Name) {
		// Consumers are unknown, so go by the name. Otherwise the work queue that it leads to would pass for a
		// dead-letter queue.
		return true
	}
	if v.hasTTL(q.Name) && !v.sharesTTLWithTarget(q) {
		return true
	}
	return slices.ContainsFunc(v.onwardTargets(q.Name), v.isOrWasConsumed)
}

var delayNames = regexp.MustCompile(`(?i)retry|retries|delay|wait|backoff|defer|schedul`)

// sharesTTLWithTarget reports whether the TTL of q comes from a policy that also covers a queue which may get its dead
// letters. Nobody meant such a TTL as a delay.
func (v *vhost) sharesTTLWithTarget(q *management.Queue) bool {
	_, hasOwnTTL := q.Arguments.Number(topology.ArgMessageTTL)
	hasPolicy := q.Policy != "" || q.Operator != "" // Operator is the name of the operator policy
	if hasOwnTTL || !hasPolicy {
		return false
	}
	return slices.ContainsFunc(v.possibleTargets[q.Name], func(name string) bool {
		next := v.byName[name]
		return next != nil && next.Policy == q.Policy && next.Operator == q.Operator
	})
}

// keepsOnlyLatest reports whether a queue deletes its oldest messages when it is full, and no service is known to have
// consumed it.
func (v *vhost) keepsOnlyLatest(q *management.Queue) bool {
	if v.statsOff || v.isOrWasConsumed(q.Name) {
		return false
	}
	dropsOldest := v.hasLengthLimit(q.Name) && !v.index.Queue(q.Name).RefusesWhenFull()
	return dropsOldest && !v.hasDeadLetterExchange(q.Name)
}

// getsOnlyUnroutable reports whether a queue is bound only to alternate exchanges, which get the messages that another
// exchange could not route. The binding to the default exchange does not count.
func (v *vhost) getsOnlyUnroutable(queue string) bool {
	bindings := v.explicitBindings(queue)
	for _, b := range bindings {
		isAlternate := slices.ContainsFunc(v.exchanges, func(e topology.Exchange) bool { return e.Alternate == b.Source })
		if !isAlternate {
			return false
		}
	}
	return len(bindings) > 0
}

// isReplyQueue reports whether a queue belongs to one client, as a reply queue or the session of an MQTT device does.
// Such a queue expires when it is unused. But an expiry may also come from a policy for all queues, so the name must
// point to one client too.
func (v *vhost) isReplyQueue(q *management.Queue) bool {
	if isMQTTSession(q) {
		return true
	}
	_, expires := v.index.Queue(q.Name).Number(topology.ArgExpires)
	if !expires || v.hasDeadLetterExchange(q.Name) {
		return false
	}
	if queuename.ForFailures(q.Name) {
		return false // many libraries publish their failures to a queue by its name, just as replies are published
	}
	isReachedOnlyByName := len(v.explicitBindings(q.Name)) == 0
	return queuerole.HasUUID(q.Name) || (isReachedOnlyByName && queuerole.SuggestsOneClient(q.Name))
}

// Names recognises the queues and exchanges that broker/rabbitmq declares.
type Names struct {
	// Namespaces are the prefixes of the names that Holdfast's consumers share. Empty means "holdfast".
	Namespaces []string
}

// Role returns the role that Holdfast would give to a queue or exchange with this name, or [RoleForeign].
func (n Names) Role(name string) Role {
	spaces := n.Namespaces
	if len(spaces) == 0 {
		spaces = []string{"holdfast"}
	}
	for _, ns := range spaces {
		if place := topology.Namespace(ns).Place(name); place != "" {
			return Role(place)
		}
	}
	return RoleForeign
}

// IsMeantToBeConsumed reports whether the doctor takes q for a queue that is meant to have a consumer, whether or not
// it has one now. It is false for a stream, a failure queue and a delay queue, for example.
func (f *Facts) IsMeantToBeConsumed(q *management.Queue) bool {
	role := f.RoleOf(q)
	hasReaders := role == RoleSource || role == RoleFetched || role == RoleLatest
	return hasReaders && q.Type != "stream"
}
