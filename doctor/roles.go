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

// Role is the purpose of a queue or an exchange. The set is closed.
type Role string

// The roles of queues that somebody else made.
const (
	RoleSource  Role = "source"  // a service works through it
	RoleFetched Role = "fetched" // a service does, and asks for each message instead of subscribing
	RoleWaiting Role = "waiting" // messages wait in it for a time, and go on by themselves
	RoleLatest  Role = "latest"  // it keeps the last few messages for whoever looks
	RoleReply   Role = "reply"   // answers for one client, which is deleted when nobody uses it
	RoleDead    Role = "dead"    // it keeps what a service gave up on
)

// The roles of Holdfast's own queues and exchanges. RoleRung is a delay queue, RoleStrays has unrouted
// copies, and RoleBox is a receipt queue.
const (
	RoleForeign Role = "" // not Holdfast's
	RoleRung         = Role(topology.PlaceRung)
	RoleHold         = Role(topology.PlaceHold)
	RoleParked       = Role(topology.PlaceParked)
	RoleStrays       = Role(topology.PlaceStrays)
	RoleReturn       = Role(topology.PlaceReturn)
	RoleReplay       = Role(topology.PlaceReplay)
	RoleBox          = Role(topology.PlaceBox)
	RoleRoot         = Role(topology.PlaceExchange)
)

// Kept reports whether messages in such a queue wait for a person.
func (r Role) Kept() bool { return r == RoleParked || r == RoleDead || r == RoleStrays }

// hasWork reports whether a service may work through such a queue. One with a length limit looks like
// [RoleLatest] while its consumer is down.
func (r Role) hasWork() bool { return r == RoleSource || r == RoleFetched || r == RoleLatest }

// RoleOf says what a queue of the snapshot is for. It goes by where messages come
// from and go to, by who has consumed them, and last by the name.
func (f *Facts) RoleOf(q *management.Queue) Role {
	if v := f.vhost(q.VHost); v != nil {
		return v.roles[q.Name]
	}
	return RoleSource
}

// ConsumedDeadLetters returns the queues of a virtual host in which dead letters of a service
// end, and which somebody consumes. Their role is [RoleSource], since that consumer can fail
// like any other.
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
			if v.endsIn(queue, next) && v.roles[next] == RoleSource && !v.isHoldfastSource(next) {
				found[next] = true
			}
		}
	}
	return found
}

// findRoles fills in v.roles. Dead-letter queues need a second pass, after the delay queues are known.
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
			open := slices.Contains([]Role{RoleSource, RoleFetched, RoleReply}, v.roles[next])
			if open && v.endsIn(queue, next) && !v.hasService(next) {
				v.roles[next] = RoleDead
			}
		}
	}
}

// endsIn reports whether the dead letters of queue stay in next. A dead-letter policy for all queues gives next a
// route to itself, which does not count.
func (v *vhost) endsIn(queue, next string) bool {
	_, goesOn := v.index.Queue(next).DeadLetter()
	onward := v.deadLetterTargets[next]
	return !goesOn || slices.Contains(onward, next) && !slices.Contains(onward, queue)
}

// initialRole is the role that a queue has whatever the roles of others are.
func (v *vhost) initialRole(q *managementQueue) Role {
	switch own := v.holdfastRole(q.Name); {
	case own != RoleForeign:
		return own
	case q.Type == "stream":
		return RoleSource // it keeps everything, whatever its name says
	case v.drained(q.Name) && !v.isHoldfastSource(q.Name):
		return RoleDead // its consumer and its acknowledgements are those of the failure store
	case v.isDelayQueue(q):
		return RoleWaiting
	case v.isReplyQueue(q):
		return RoleReply
	case !v.hasService(q.Name) && (v.deadByName(q.Name) || v.getsOnlyUnroutable(q.Name)):
		return RoleDead
	case v.keepsOnlyLatest(q):
		return RoleLatest
	case q.Consumers <= q.Passing && q.Totals.Finished() > 0 && 2*q.Totals.Fetched > q.Totals.Finished():
		return RoleFetched
	default:
		return RoleSource
	}
}

// holdfastRole is the role of a queue of Holdfast's. Others may use such names, too: real parked and
// hold queues are bound to Holdfast's exchange.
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

// hasService reports whether a service works through a queue now, or a consumer of Holdfast has.
// Deliveries alone prove nothing, because people browse failed messages.
func (v *vhost) hasService(queue string) bool {
	q := v.byName[queue]
	return q != nil && (q.Consumers > q.Passing || v.isHoldfastSource(queue))
}

// isOrWasConsumed reports whether a service works through a queue, or has taken most of what it got.
// Browsing requeues messages, so it causes more redeliveries than acknowledgements.
func (v *vhost) isOrWasConsumed(queue string) bool {
	q := v.byName[queue]
	return v.hasService(queue) || q != nil && (q.Totals.Automatic > 0 || q.Totals.Acked > q.Totals.Redelivered)
}

// isDelayQueue reports whether nobody has ever consumed a queue, and time alone moves its messages on:
// it has a TTL, or leads back to a service. One that leads to a dead-letter queue has lost its
// service.
func (v *vhost) isDelayQueue(q *managementQueue) bool {
	in := v.index.Queue(q.Name)
	if _, goesOn := in.DeadLetter(); !goesOn || v.isOrWasConsumed(q.Name) {
		return false
	}
	reached := v.possibleTargets[q.Name]
	if v.leadsToFailures(q.Name) {
		return false
	}
	if v.statsOff && delayNames.MatchString(q.Name) {
		return true // or the work queue behind it would pass for a dead-letter queue
	}
	_, ttl := in.Number(topology.ArgMessageTTL)
	return ttl && !v.sharesTTL(q) || slices.ContainsFunc(reached, func(next string) bool { return next != q.Name && v.isOrWasConsumed(next) })
}

var delayNames = regexp.MustCompile(`(?i)retry|retries|delay|wait|backoff|defer|schedul`)

// keepsOnlyLatest reports whether a queue drops its oldest messages, and nobody has ever consumed
// one.
func (v *vhost) keepsOnlyLatest(q *managementQueue) bool {
	in := v.index.Queue(q.Name)
	_, goesOn := in.DeadLetter()
	return !v.statsOff && v.hasLengthLimit(q.Name) && !in.RefusesWhenFull() && !goesOn && !v.isOrWasConsumed(q.Name)
}

// getsOnlyUnroutable reports whether a queue gets what no binding of another exchange takes, and
// nothing else.
func (v *vhost) getsOnlyUnroutable(queue string) bool {
	named := 0
	for _, b := range v.index.To(queue) {
		switch {
		case b.Source == "":
		case !slices.ContainsFunc(v.exchanges, func(e topology.Exchange) bool { return e.Alternate == b.Source }):
			return false
		default:
			named++
		}
	}
	return named > 0
}

// isReplyQueue reports whether a queue expires when unused and serves one client: its name has a UUID, or
// suggests that and no named exchange leads to it. An expiry alone may come from a policy for all queues.
// An MQTT device's session also counts. Queues of failed messages do not, although many are published to by name.
func (v *vhost) isReplyQueue(q *managementQueue) bool {
	if strings.HasPrefix(q.Name, "mqtt-subscription-") {
		return true // the plugin of RabbitMQ calls them so
	}
	in := v.index.Queue(q.Name)
	_, expires := in.Number(topology.ArgExpires)
	_, goesOn := in.DeadLetter()
	shared := slices.ContainsFunc(v.index.To(q.Name), func(b *topology.Binding) bool { return b.Source != "" })
	return expires && !goesOn && !queuename.ForFailures(q.Name) && (!shared && queuerole.SuggestsOneClient(q.Name) || queuerole.HasUUID(q.Name))
}

// Names recognises the queues and exchanges that broker/rabbitmq declares.
type Names struct {
	// Namespaces begin the shared names. Empty means "holdfast".
	Namespaces []string
}

// Role returns the role that a name has.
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
