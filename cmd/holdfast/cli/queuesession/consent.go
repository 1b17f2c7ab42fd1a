package queuesession

import (
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// Reading a queue is not always free. SQS, Pub/Sub and some quorum queues count each read as a delivery, and at the
// delivery limit they drop or dead-letter the message. The functions here decide when a read needs the user's consent.
// [Reader] asks for it.

// Intent is what a command will do with the messages that it reads.
type Intent int

const (
	// Browse leaves every message in its queue.
	Browse Intent = iota

	// RemoveSome takes out the selected messages, and gives the others back.
	RemoveSome

	// RemoveAll takes out every message.
	RemoveAll
)

// needsConsent reports whether the user must agree before a queue that they have named is read. No consent is needed to
// empty one of Holdfast's own queues: no message goes back, so none comes nearer to the delivery limit.
func needsConsent(cost readcost.Cost, place triage.Place, intent Intent) bool {
	emptiesOwnQueue := intent == RemoveAll && cost.Kind == readcost.OwnQueue && takesWholeQueue(place)
	return cost.NeedsConsent() && !emptiesOwnQueue
}

// consent is how much the user has agreed to.
type consent int

const (
	noConsent consent = iota

	// consentToDeliveries is a yes to the question about discovered queues, which speaks only of counted deliveries.
	consentToDeliveries

	// consentToAll is --allow-side-effects.
	consentToAll
)

// discoveredRead is what is known about reading a queue that the user has not named.
type discoveredRead struct {
	role      queues.Role
	consumers int
	cost      readcost.Cost
}

const (
	consumedText  = "somebody consumes it, and browsing takes its messages away for a moment"
	allowFlagHint = "; --allow-side-effects browses anyway"
)

// isConsumed reports whether a service works on the dead letters. A read would take them from it for a moment.
func (d discoveredRead) isConsumed() bool { return d.role == queues.RoleDead && d.consumers > 0 }

// reasonToSkip returns why the queue must not be read, or "" if it may be.
func (d discoveredRead) reasonToSkip(given consent) string {
	switch {
	case given == consentToAll:
		return ""
	case given == noConsent && d.cost.NeedsConsent():
		return d.cost.WithRemedy(d.cost.Warning() + allowFlagHint)
	case d.isConsumed():
		return consumedText + allowFlagHint
	case d.role == queues.RoleHold && d.cost.Delays: // The broker would hide the messages, so they would return late.
		return d.cost.Warning() + allowFlagHint
	}
	return ""
}
