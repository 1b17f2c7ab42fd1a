package dlqformat

import (
	"strings"

	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// replayedToHeader is broker.HeaderQueue. On a replayed copy, it names the queue to which the copy was sent.
const replayedToHeader = "x-holdfast-queue"

// withoutReplayTopic corrects the claim of a replayed copy that has failed again. To reach only one consumer group, a
// replay may write to that group's replay topic, TOPIC.replay.GROUP. The group's library then records that topic as the
// source, but the failure belongs to the queue TOPIC/GROUP.
func (c Claim) withoutReplayTopic(l DeadLetter) Claim {
	if c.topic == "" {
		return c
	}
	queue := queuename.WithoutReplayTopic(c.Queue)
	// If the library records no group, the claim is just the replay topic. The replay's own header supplies the group.
	if sentTo := table(l.Headers).last(replayedToHeader); queuename.ReplayTopic(sentTo) == c.Queue {
		queue = sentTo
	}
	if queue == c.Queue {
		return c
	}
	// A dead-letter topic that is named after the replay topic still confirms the claim. So test that before Queue
	// changes.
	c.confirmedByName = c.Owns(l.Queue)
	c.Queue = queue
	c.topic, _, _ = strings.Cut(queue, "/")
	c.Exchange = c.topic
	return c
}
