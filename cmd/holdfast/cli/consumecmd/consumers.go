package consumecmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// consumers has the consumers of all queues of this process.
type consumers struct {
	list []queueConsumer

	// asList makes reports a list that names each queue, and not a single object. It is set with --config and --stdio,
	// even for one queue.
	asList bool
}

func (c consumers) health() (all []holdfast.Health) {
	for _, one := range c.list {
		all = append(all, one.Health())
	}
	return all
}

func (c consumers) any(match func(holdfast.Health) bool) bool {
	return slices.ContainsFunc(c.health(), match)
}

// attachPoll is how often awaitAttached looks at the consumers.
const attachPoll = 250 * time.Millisecond

// awaitAttached returns when the broker has confirmed each consumer at least once, or when ctx ends.
func (c consumers) awaitAttached(ctx context.Context) {
	neverAttached := func(h holdfast.Health) bool { return h.ProvenAt.IsZero() } // ProvenAt is the last confirmation
	for c.any(neverAttached) {
		if !wait.Sleep(ctx, attachPoll) {
			return
		}
	}
}

type queueCounters struct {
	Queue          string `json:"queue,omitempty"`
	holdfast.Books        // the consumer's counters
}

func (c consumers) counters() (all []queueCounters) {
	for _, h := range c.health() {
		if !c.asList {
			h.Queue = "" // a single report does not name its queue
		}
		all = append(all, queueCounters{h.Queue, h.Books})
	}
	return all
}

// printCounters prints what has become of each queue's messages, when the command ends.
func printCounters(r *cmdutil.Runtime, c consumers) (err error) {
	for _, counts := range c.counters() {
		if r.JSON() {
			err = cmp.Or(err, r.EmitJSON(counts))
			continue
		}
		var prefix string
		if c.asList {
			prefix = render.Printable(counts.Queue) + ": "
		}
		_, printErr := fmt.Fprintf(r.Stdout, "%sreceived %d: done %d, delayed %d, held %d, parked %d, discarded %d, given back %d, in flight %d\n",
			prefix, counts.Received, counts.Done, counts.Delayed, counts.Held, counts.Parked, counts.Discarded, counts.Released, counts.InFlight)
		err = cmp.Or(err, printErr)
	}
	return err
}
