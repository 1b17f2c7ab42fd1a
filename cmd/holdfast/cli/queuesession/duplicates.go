package queuesession

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/triage"
)

// DuplicateQueues finds the queues that have copies of the same failed messages, as when a dead-letter exchange fans
// out to two queues. Replaying from both would send each message twice.
type DuplicateQueues struct {
	seen   triage.Copies
	queues map[string]bool
	// Preferred is the queue to replay from: one that is named after its source if possible. It is empty if there are
	// no copies.
	Preferred string
}

// Add records the queues of m and of an earlier copy, if there is one.
func (d *DuplicateQueues) Add(m *broker.Stored) {
	if d.seen == nil {
		d.seen = triage.Copies{}
		d.queues = map[string]bool{}
	}
	queueOfEarlierCopy := d.seen.Add(m)
	if queueOfEarlierCopy == "" {
		return
	}
	for _, queue := range []string{queueOfEarlierCopy, m.Queue} {
		d.queues[queue] = true
		if d.Preferred == "" || queuename.NamedAfter(queue, triage.Source(m)) {
			d.Preferred = queue
		}
	}
}

// Advice says how to replay each message only once.
func (d *DuplicateQueues) Advice() string {
	return fmt.Sprintf("the same messages are in %s: replay them from one queue, such as --from %s, and then discard the copies in the others",
		render.Printable(strings.Join(slices.Sorted(maps.Keys(d.queues)), ", ")), textfmt.ShellWord(d.Preferred))
}

// Queues returns the queues that have copies, in no order.
func (d *DuplicateQueues) Queues() []string { return slices.Collect(maps.Keys(d.queues)) }
