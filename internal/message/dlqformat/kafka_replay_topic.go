package dlqformat

import (
	"strings"

	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// replayedToHeader is broker.HeaderQueue.
const replayedToHeader = "x-holdfast-queue"

// withoutReplayTopic gives a copy that has failed in a replay topic the queue of its original.
func (c Claim) withoutReplayTopic(l DeadLetter) Claim {
	if c.topic == "" {
		return c
	}
	queue := queuename.WithoutReplayTopic(c.Queue)
	if sentTo := table(l.Headers).last(replayedToHeader); queuename.ReplayTopic(sentTo) == c.Queue { // its library records no group
		queue = sentTo
	}
	if queue == c.Queue {
		return c
	}
	c.named = c.Owns(l.Queue)
	c.Queue = queue
	c.topic, _, _ = strings.Cut(queue, "/")
	c.Exchange = c.topic
	return c
}
