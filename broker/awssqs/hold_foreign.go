package awssqs

import (
	"context"
	"slices"
	"time"
)

const (
	// maxForeign is how many foreign messages one poll skips in search of ours.
	maxForeign = 100

	// foreignPollInterval is the time between idle polls of a queue that showed only such messages: SQS counts each poll
	// towards their owner's redrive policy.
	foreignPollInterval = time.Hour
)

// heldFor reports whether a consumer of queue has held the message. The name of a hold queue does not prove that.
func (l *rawMessage) heldFor(queue string) bool {
	c, unreadable := l.readCapture("")
	return unreadable != nil || l.packed.Wait > 0 || c != nil && nameOf(c.Origin.Queue) == nameOf(queue)
}

// releaseForeign makes somebody else's messages visible again, and warns once.
func (r *holdPoller) releaseForeign(foreign []visibilityChange) {
	if len(foreign) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), releaseTimeout)
	defer cancel()
	for batch := range slices.Chunk(foreign, maxBatch) {
		_ = r.transport.client.changeVisibility(ctx, r.url, batch) // else the lease ends by itself
	}
	r.warnForeign.Do(func() {
		r.transport.warn("queue " + nameOf(r.url) + " has messages that Holdfast did not hold, and they stay there. If it is somebody else's queue, " +
			"give this consumer another namespace: that queue's consumers would take its held messages")
	})
}
