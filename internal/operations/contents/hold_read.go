package contents

import (
	"context"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// maxReadToCount is how many held messages are read for a query that only counts, and will move none.
const maxReadToCount = 1000

// HasFailed reports whether a message in a hold queue has failed. Otherwise it is only postponed: it waits because its
// handler has asked for that. The answer comes from its failure headers.
func HasFailed(held *broker.Stored) bool {
	c := held.Capture
	switch {
	case c == nil:
		return false
	case c.Lap == 0:
		// Lap counts a message's holds. When most messages fail, the consumer's "brake" holds a failed message instead
		// of parking it, and counts no lap. RefusedSince or Wait would show that the message is only postponed.
		return c.RefusedSince.IsZero() && c.Wait == 0
	}
	return c.Attempt > 1 || c.Exhausted // it has spent attempts; Exhausted shows that if it had only one
}

// Hold is what [Holds.Read] has found in one hold queue.
type Hold struct {
	Queue  string
	Source string // the queue to which its messages return; empty if the hold queue's name does not show it

	Taken  triage.Counted // the messages that are to move
	Count  int            // how many messages Taken has
	Left   int            // how many other messages match the selection, but stay
	Unread int            // how many were only counted, so it is unknown whether they match

	Unsure bool // the read may have missed messages
}

// HoldQuery says what to look for in a hold queue.
type HoldQuery struct {
	Select triage.Selection

	// Takes reports whether a selected message should move. If it is nil, none does.
	Takes func(*broker.Stored) bool

	// Begin is called before each scan, and may be nil. A scan is repeated if a running consumer has disturbed it, and
	// the caller must then forget what Takes has seen.
	Begin func()
}

// Read finds the held messages that a query selects, and moves none. If browsing the queue has a side effect, such as
// counting as a delivery, it only counts the messages as unread.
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
	case depth.Empty(): // an approximate 0 is not enough, since a consumer or another count may be hiding messages
		return found, seen, nil
	case !depth.Cost(ctx, readcost.OwnQueue).AllowsExtraRead(): // nobody has named this queue, or accepted the cost
		found.Unread += depth.Messages
		return found, seen, nil
	}
	options := triage.ListOptions{Select: query.Select, Window: triage.WindowOf(depth.Depth), Ambiguous: true}
	if query.Takes == nil {
		options.Look = maxReadToCount
		found.Unread += max(depth.Messages-maxReadToCount, 0)
	}
	seen, err = triage.List(ctx, h.Driver, triage.Place{Queue: q.Name}, options, func(m *broker.Stored) error {
		if m.Capture == nil || triage.Source(m) == "" { // not a held message: another application's queue may have this name
			return nil
		}
		isFromSource := triage.Source(m) == found.Source
		if isFromSource && query.Takes != nil && query.Takes(m) {
			found.Taken.Add(m)
			found.Count++
		} else {
			found.Left++
		}
		return nil
	})
	// Where the depth is an estimate, a scan usually misses the messages that a consumer has. Count those as unread,
	// and do not report the scan as disturbed.
	if depth.Approximate && seen.Incomplete != "" {
		found.Unread = max(found.Unread, depth.Messages-seen.Total, 1)
		seen.Incomplete = ""
	}
	return found, seen, err
}
