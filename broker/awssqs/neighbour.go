package awssqs

import (
	"context"
	"slices"
	"time"
)

const (
	// mostForeign is how many messages of somebody else a look passes in search of ours.
	mostForeign = 100

	// foreignPause is the time between idle looks at a queue that showed only such messages: SQS counts each look
	// towards their owner's redrive policy.
	foreignPause = time.Hour
)

// heldFor reports whether a consumer of queue has held the message. The name of a hold queue does not prove that.
func (l *letter) heldFor(queue string) bool {
	c, unreadable := l.capture("")
	return unreadable != nil || l.packed.Wait > 0 || c != nil && nameOf(c.Origin.Queue) == nameOf(queue)
}

// leave makes somebody else's messages visible again, and warns once.
func (r *returner) leave(foreign []hiding) {
	if len(foreign) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), giveBackTime)
	defer cancel()
	for batch := range slices.Chunk(foreign, maxBatch) {
		_ = r.lender.client.hide(ctx, r.url, batch) // else the lease ends by itself
	}
	r.warnForeign.Do(func() {
		r.lender.warn("queue " + nameOf(r.url) + " has messages that Holdfast did not hold, and they stay there. If it is somebody else's queue, " +
			"give this consumer another namespace: that queue's consumers would take its held messages")
	})
}
