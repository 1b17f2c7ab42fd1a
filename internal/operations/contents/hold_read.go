package contents

import (
	"context"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// maxReadToName is how many held messages are read if none of them is taken.
const maxReadToName = 1000

// HasFailed reports whether a held message has spent its attempts, or the brake has kept it from being parked, which
// counts no lap. Any other is retrying: it waits because its handler has asked for that.
func HasFailed(held *broker.Stored) bool {
	c := held.Capture
	switch {
	case c == nil:
		return false
	case c.Lap == 0:
		return c.RefusedSince.IsZero() && c.Wait == 0
	}
	return c.Attempt > 1 || c.Exhausted
}

// Hold is what a selection finds in one hold queue.
type Hold struct {
	Queue  string
	Source string // empty if the queue's name does not show it

	Taken  triage.Counted // the messages that are to move
	Count  int            // of those
	Left   int            // it selects them too, but they stay
	Unread int

	Unsure bool // the read may have missed messages
}

// HoldQuery says what to look for in a hold.
type HoldQuery struct {
	Select triage.Selection

	// Takes picks the selected messages that are to move. It may be nil.
	Takes func(*broker.Stored) bool

	// Begin is called before each scan, because a sweep makes the read start again. What Takes has seen until then is void.
	// It may be nil.
	Begin func()
}

// Read counts the held messages that a query selects. It reads only where that needs nobody's consent.
func (h *Holds) Read(ctx context.Context, q queues.FailureQueue, query HoldQuery) (found Hold, err error) {
	var seen triage.Outcome
	complete, err := h.Scan(ctx, q.Name, func(depth readcost.Queue) (_ HoldScan, err error) {
		if query.Begin != nil {
			query.Begin()
		}
		found, seen, err = h.readOnce(ctx, q, depth, query)
		return HoldScan{Gone: seen.Gone}, err
	})
	found.Unsure = err == nil && (!complete || seen.Incomplete != "")
	return found, err
}

func (h *Holds) readOnce(ctx context.Context, q queues.FailureQueue, depth readcost.Queue, query HoldQuery) (found Hold, seen triage.Outcome, err error) {
	found = Hold{Queue: q.Name, Source: q.OnlySource(), Taken: triage.Counted{}}
	found.Unread = q.UnackedBeyond(depth.Depth)
	switch {
	case depth.Empty(): // an estimate leaves out the messages that a consumer or another count is hiding
		return found, seen, nil
	case !depth.Cost(ctx, readcost.OwnQueue).AllowsExtraRead(): // nobody has named the queue, so no consent covers it
		found.Unread += depth.Messages
		return found, seen, nil
	}
	options := triage.ListOptions{Select: query.Select, Window: triage.WindowOf(depth.Depth), Ambiguous: true}
	if query.Takes == nil {
		options.Look = maxReadToName
		found.Unread += max(depth.Messages-maxReadToName, 0)
	}
	seen, err = triage.List(ctx, h.Driver, triage.Place{Queue: q.Name}, options, func(m *broker.Stored) error {
		switch {
		case m.Capture == nil, triage.Source(m) == "": // the queue of a neighbour may have that name
		case query.Takes != nil && found.Source != "" && triage.Source(m) == found.Source && query.Takes(m):
			found.Taken.Add(m)
			found.Count++
		default:
			found.Left++
		}
		return nil
	})
	if depth.Approximate && seen.Incomplete != "" { // as usual while a consumer has them, so they count as unread
		found.Unread = max(found.Unread, depth.Messages-seen.Total, 1)
		seen.Incomplete = ""
	}
	return found, seen, err
}
