package dlqformat

import (
	"cmp"

	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// Claim is the claimed origin of a message, according to the headers of a library.
type Claim struct {
	// Queue is where the message failed. It is empty if the library does not record it.
	Queue string

	// Exchange and Key say how the message was published. Both are empty if the library
	// does not record them.
	Exchange, Key string

	// ByName is true if only the name of the dead-letter queue suggests Queue. Bindings outrank that.
	ByName bool

	// KeyOnly is true if Exchange is empty because it is not known.
	KeyOnly bool

	// Moved is true if the library has published the message to the dead-letter queue. It has then copied all
	// headers, including any x-death that the producer made up.
	Moved bool

	// Disputed is true if several libraries say that they have moved the message.
	Disputed bool

	// Delays is the name prefix of the queues in which the library lets retries wait.
	Delays string

	group     string // of Spring Cloud Stream, as <exchange>.<group>
	topic     string // of Queue, on Kafka
	recordKey string // on Kafka, if the letter has another key than the record that failed
	named     bool   // the dead-letter queue has the name that this library gives it for Queue
}

// Owns reports whether the dead-letter queue place is named after the claimed queue, or on Kafka after its topic.
func (c Claim) Owns(place string) bool {
	if c.Queue == "" {
		return false
	}
	return c.named || c.InGroup(c.Queue) || cmp.Or(c.topic, c.Queue) == queuename.Owner(place)
}

// MaxRoute is the most bytes that AMQP allows in a name or a key.
const MaxRoute = 255

// Origin returns what l says about its origin, or the zero Claim.
func Origin(l DeadLetter) (found Claim) {
	for _, lib := range libraries {
		var c Claim
		if lib.claim != nil {
			c = lib.claim(l.Queue, l.Headers)
		} else if lib.claimOfLetter != nil {
			c = lib.claimOfLetter(l)
		}
		switch {
		case c.Moved && found.Moved:
			found.Disputed = true
		case c.Moved, found == Claim{}:
			found = c
		}
	}
	if found == (Claim{}) && isWrapper(l) {
		found = readWrapper(l).claim()
	}
	found = customClaim(found, l)
	found = found.OnKafka(l).withoutReplayTopic(l)
	nameTooLong := max(len(found.Queue), len(found.Exchange)) > MaxRoute
	keyTooLong := len(found.Key) > MaxRoute && found.Key != l.Key // the broker has accepted the letter's own key
	if nameTooLong || keyTooLong {
		return Claim{Moved: found.Moved}.OnKafka(l) // a copy with such a route would end the whole replay
	}
	return found
}
