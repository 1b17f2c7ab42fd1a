package doctor

import (
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/doctor/management"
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
// to a delay, hold or parked queue.
const (
	RoleForeign Role = ""                           // not Holdfast's
	RoleRung         = Role(topology.PlaceRung)     // a delay queue, in which copies wait for a retry
	RoleHold         = Role(topology.PlaceHold)     // a queue in which copies wait out an outage
	RoleParked       = Role(topology.PlaceParked)   // a queue in which copies wait for a person
	RoleStrays       = Role(topology.PlaceStrays)   // the queue of copies that could not return to their work queue
	RoleReturn       = Role(topology.PlaceReturn)   // an exchange through which copies return to their work queue
	RoleReplay       = Role(topology.PlaceReplay)   // an exchange through which a person replays messages
	RoleBox          = Role(topology.PlaceBox)      // a queue of consumers' reports on replayed messages
	RoleRoot         = Role(topology.PlaceExchange) // the exchange to which copies are published
)

// Kept reports whether messages in such a queue wait for a person.
func (r Role) Kept() bool { return r == RoleParked || r == RoleDead || r == RoleStrays }

// mayBeWorkQueue reports whether a service may consume a queue with this role. That includes [RoleLatest], because a
// work queue with a length limit looks the same while its consumer is down.
func (r Role) mayBeWorkQueue() bool { return r == RoleSource || r == RoleFetched || r == RoleLatest }

// RoleOf says what a queue of the snapshot is for. It judges by the queue's routes, by who has consumed it, and by its
// name.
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
			if v.deadLettersStayIn(queue, next) && v.roles[next] == RoleSource && !v.isHoldfastSource(next) {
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
			mayBeDead := slices.Contains([]Role{RoleSource, RoleFetched, RoleReply}, v.roles[next])
			if mayBeDead && v.deadLettersStayIn(queue, next) && !v.hasService(next) {
				v.roles[next] = RoleDead
			}
		}
	}
}

// deadLettersStayIn reports whether the dead letters of queue stay in next. A dead-letter policy for all queues gives next a
// route to itself, which does not count.
func (v *vhost) deadLettersStayIn(queue, next string) bool {
	_, goesOn := v.index.Queue(next).DeadLetter()
	onward := v.deadLetterTargets[next]
	return !goesOn || slices.Contains(onward, next) && !slices.Contains(onward, queue)
}

// initialRole returns the role of a queue as far as it does not depend on the roles of other queues. The first case
// that applies wins.
func (v *vhost) initialRole(q *managementQueue) Role {
	switch own := v.holdfastRole(q.Name); {
	case own != RoleForeign:
		return own
	case q.Type == "stream":
		return RoleSource // a stream also keeps processed messages, so its messages are no sign of failures
	case v.hasDrainMark(q.Name) && !v.isHoldfastSource(q.Name):
		return RoleDead // it looks like a work queue only because a failure store consumes it
	case v.isDelayQueue(q):
		return RoleWaiting
	case v.isReplyQueue(q):
		return RoleReply
	case !v.hasService(q.Name) && (v.isDeadLetterQueueByName(q.Name) || v.getsOnlyUnroutable(q.Name)):
		return RoleDead
	case v.keepsOnlyLatest(q):
		return RoleLatest
	case q.Consumers <= q.Passing && q.Totals.Finished() > 0 && 2*q.Totals.Fetched > q.Totals.Finished():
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
	return q != nil && (q.Consumers > q.Passing || v.isHoldfastSource(queue))
}

// isOrWasConsumed reports whether a queue has a service, or its counters show that it had one. A service takes messages
// for good. People who browse a queue requeue its messages, so they cause more redeliveries than acknowledgements.
func (v *vhost) isOrWasConsumed(queue string) bool {
	q := v.byName[queue]
	return v.hasService(queue) || q != nil && (q.Totals.Automatic > 0 || q.Totals.Acked > q.Totals.Redelivered)
}

// isDelayQueue reports whether nobody has ever consumed a queue, and time alone moves its messages on:
// it has a TTL, or leads back to a service. One that leads to a dead-letter queue has lost its
// service.
func (v *vhost) isDelayQueue(q *managementQueue) bool {
	effective := v.index.Queue(q.Name)
	if _, goesOn := effective.DeadLetter(); !goesOn || v.isOrWasConsumed(q.Name) {
		return false
	}
	reached := v.possibleTargets[q.Name]
	if v.leadsToFailures(q.Name) {
		return false
	}
	if v.statsOff && delayNames.MatchString(q.Name) {
		return true // or the work queue behind it would pass for a dead-letter queue
	}
	_, ttl := effective.Number(topology.ArgMessageTTL)
	return ttl && !v.sharesTTLWithTarget(q) || slices.ContainsFunc(reached, func(next string) bool { return next != q.Name && v.isOrWasConsumed(next) })
}

var delayNames = regexp.MustCompile(`(?i)retry|retries|delay|wait|backoff|defer|schedul`)

// keepsOnlyLatest reports whether a queue deletes its oldest messages when it is full, and no service is known to have
// consumed it.
func (v *vhost) keepsOnlyLatest(q *managementQueue) bool {
	effective := v.index.Queue(q.Name)
	_, goesOn := effective.DeadLetter()
	return !v.statsOff && v.hasLengthLimit(q.Name) && !effective.RefusesWhenFull() && !goesOn && !v.isOrWasConsumed(q.Name)
}

// getsOnlyUnroutable reports whether a queue is bound only to alternate exchanges, which get the messages that another
// exchange could not route. The binding to the default exchange does not count.
func (v *vhost) getsOnlyUnroutable(queue string) bool {
	alternates := 0
	for _, b := range v.index.To(queue) {
		switch {
		case b.Source == "":
		case !slices.ContainsFunc(v.exchanges, func(e topology.Exchange) bool { return e.Alternate == b.Source }):
			return false
		default:
			alternates++
		}
	}
	return alternates > 0
}

// isReplyQueue reports whether a queue expires when unused and serves one client: its name has a UUID, or
// suggests that and no named exchange leads to it. An expiry alone may come from a policy for all queues.
// An MQTT device's session also counts. Queues of failed messages do not, although many are published to by name.
func (v *vhost) isReplyQueue(q *managementQueue) bool {
	if strings.HasPrefix(q.Name, "mqtt-subscription-") {
		return true // the plugin of RabbitMQ calls them so
	}
	effective := v.index.Queue(q.Name)
	_, expires := effective.Number(topology.ArgExpires)
	_, goesOn := effective.DeadLetter()
	shared := slices.ContainsFunc(v.index.To(q.Name), func(b *topology.Binding) bool { return b.Source != "" })
	return expires && !goesOn && !queuename.ForFailures(q.Name) && (!shared && queuerole.SuggestsOneClient(q.Name) || queuerole.HasUUID(q.Name))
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
