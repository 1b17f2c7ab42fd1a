package queuesession

import (
	"context"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// Origins counts the letters that were read in one dead-letter queue, by the queue that each names. "" is for none.
type Origins map[string]int

// Assign narrows the tally of a dead-letter queue to the letters of source, which t.Read must include. It also returns
// those that may be source's, but that its replay would leave out.
func (f *Location) Assign(ctx context.Context, t QueueCount, place, source string, read Origins) (_ QueueCount, apart []queues.UnnamedLetters) {
	depth := broker.Depth{Approximate: t.Approximate}
	for _, origin := range slices.Sorted(maps.Keys(read)) {
		n := read[origin]
		switch {
		case !contents.NamesNoQueue(origin, source):
			if !queuename.Overlap(origin, source) {
				t.Messages -= n
				t.Read -= n
			}
		case origin == "" && f.IsOwnDeadLetterQueue(ctx, place, source, depth):
		case origin != "" && !f.hasOtherGroups(ctx, source):
		default:
			t.Unnamed += n
			apart = append(apart, queues.UnnamedLetters{Place: place, Topic: origin, Messages: int64(n)})
		}
	}
	return t, apart
}
