package queuesession

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/triage"
)

// DuplicateQueues collects the queues that hold copies of the same failures.
type DuplicateQueues struct {
	seen      triage.Copies
	queues    map[string]bool
	Preferred string // to replay from
}

// Add records the queues of m and of an earlier copy, if there is one.
func (c *DuplicateQueues) Add(m *broker.Stored) {
	if c.seen == nil {
		c.seen = triage.Copies{}
		c.queues = map[string]bool{}
	}
	first := c.seen.Add(m)
	if first == "" {
		return
	}
	for _, place := range []string{first, m.Queue} {
		c.queues[place] = true
		if c.Preferred == "" || queuename.NamedAfter(place, triage.Source(m)) {
			c.Preferred = place
		}
	}
}

// Advice says how to replay each message only once.
func (c *DuplicateQueues) Advice() string {
	return fmt.Sprintf("the same messages are in %s: replay them from one queue, such as --from %s, and then discard the copies in the others",
		render.Printable(strings.Join(slices.Sorted(maps.Keys(c.queues)), ", ")), textfmt.ShellWord(c.Preferred))
}

// announce tells the checker what the search for queues has seen, before the first of them is replayed.
func (f *Location) announce(ctx context.Context, checker *moves.Checker, from []Target, toQueue string) {
	for queue := range f.duplicates.queues {
		checker.Selected(queue, true)
	}
	for _, at := range from {
		for _, source := range at.Sources {
			checker.AddOrigin(ctx, toQueue, source)
		}
	}
}
