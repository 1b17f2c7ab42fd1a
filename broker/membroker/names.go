package membroker

import (
	"fmt"
	"time"
)

// Exchange is Holdfast's own exchange. The failure headers of a message that is published there are trusted, as on a
// broker whose permissions keep other clients from it. Nothing is bound to it at first.
const Exchange = "holdfast"

// Unrouted is the queue for delayed or held messages that could not return, because their queue was deleted.
const Unrouted = "holdfast.unrouted"

// ParkedQueue is the name of the queue in which the failed messages of queue are kept for a person.
func ParkedQueue(queue string) string { return queue + ".parked" }

// HoldQueue is the name of the queue in which held messages of queue wait, until they are tried again.
func HoldQueue(queue string) string { return queue + ".hold" }

// ParkedPlace implements [broker.FailureQueueNamer].
func (*Broker) ParkedPlace(queue string) (name string, shared bool) { return ParkedQueue(queue), false }

// HoldPlace implements [broker.FailureQueueNamer].
func (*Broker) HoldPlace(queue string) string { return HoldQueue(queue) }

// rungQueue is the name of the delay queue in which messages wait for a retry after delay. All queues share it.
func rungQueue(delay time.Duration) string {
	return fmt.Sprintf("holdfast.retry.%d", delay.Milliseconds())
}
