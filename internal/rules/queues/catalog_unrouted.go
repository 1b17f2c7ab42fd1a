package queues

import (
	"context"
	"fmt"
	"maps"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// Unrouted is what a read of Holdfast's queue <namespace>.unrouted has shown. RabbitMQ puts a retry there if its delay
// has ended and no binding leads back to its work queue. That work queue then looks empty and healthy.
type Unrouted struct {
	Queue    string
	Messages int // as the broker has listed them

	sample sample
}

// ReadUnrouted reads the first messages of a queue with [RoleStrays], if that has no side effects. It adds the sources
// of the messages that a failure store has moved from that queue into its database.
func (c *Catalog) ReadUnrouted(ctx context.Context, q FailureQueue) (Unrouted, error) {
	s, err := c.sample(ctx, q, searchSampleSize)
	// If the read has found fewer messages than were listed, another reader, such as holdfast serve, may have taken the
	// others for a moment.
	sawAllListed := s.reachedEnd && s.read >= q.Messages
	s.reachedEnd = c.isMovedToStore(q.Name) || sawAllListed // for a queue that a store empties, the store supplies the sources
	if s.sources == nil {
		s.sources = map[string]int{}
	}
	maps.Copy(s.sources, c.storedSources(q.Name))
	return Unrouted{Queue: q.Name, Messages: q.Messages, sample: s}, err
}

// WasCutShort reports whether the read has ended before the queue's end and before its own limit, so that another read
// may show more.
func (u Unrouted) WasCutShort() bool { return !u.sample.reachedEnd && u.sample.read < searchSampleSize }

// Has reports whether a retry of source was seen.
func (u Unrouted) Has(source string) bool { return u.sample.hasMessagesOf(source) }

// Describe returns a phrase such as "has retries of orders that could not return: …", which the caller puts after the
// name of u.Queue. It is empty if that queue certainly has no retry of source.
func (u Unrouted) Describe(source string) string {
	verb := "has"
	if !u.Has(source) {
		if u.sample.reachedEnd {
			return ""
		}
		verb = "may have"
	}
	return fmt.Sprintf("%s retries of %s that could not return: holdfast parked --from %s %s",
		verb, source, textfmt.ShellWord(u.Queue), textfmt.ShellOperands(source))
}
