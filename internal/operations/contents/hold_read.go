package contents

import (
	"context"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// maxReadToCount is how many held messages are read for a query that only counts, and will move none.
const maxReadToCount = 1000

// HasFailed reports whether a message in a hold queue has failed. Otherwise it is only postponed: it waits because its
// handler has asked for that. The answer comes from its failure headers.
func HasFailed(held *broker.Stored) bool {
	headers := held.Capture
	switch {
	case headers == nil:
		return false
	case headers.Lap == 0:
		// Lap counts a message's holds. It stays 0 for a failed message that the consumer's "brake" has held instead of
		// parking it, as it does when most messages fail. A postponed message differs by its RefusedSince or Wait.
		return headers.RefusedSince.IsZero() && headers.Wait == 0
	}
	return headers.Attempt > 1 || headers.Exhausted // it has spent an attempt, or its only one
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
	var outcome triage.Outcome
	complete, err := h.Scan(ctx, q.Name, func(inspected readcost.Queue) (_ HoldScan, err error) {
		if query.Begin != nil {
			query.Begin()
		}
		found, outcome, err = h.readOnce(ctx, q, inspected, query)
		return HoldScan{Gone: outcome.Gone}, err
	})
	found.Unsure = err == nil && (!complete || outcome.Incomplete != "")
	return found, err
}

func (h *Holds) readOnce(ctx context.Context, q queues.FailureQueue, inspected readcost.Queue, query HoldQuery) (found Hold, outcome triage.Outcome, err error) {
	found = Hold{Queue: q.Name, Source: q.OnlySource(), Taken: triage.Counted{}}
	found.Unread = q.UnackedBeyond(inspected.Depth) // another client has these, so a scan cannot read them
	switch {
	case inspected.Empty(): // an approximate 0 is not enough, since a consumer or another count may be hiding messages
		return found, outcome, nil
	case !inspected.Cost(ctx, readcost.OwnQueue).AllowsExtraRead(): // nobody has named this queue, or accepted the cost
		found.Unread += inspected.Messages
		return found, outcome, nil
	}
	// Ambiguous also lists a message whose id another one shares. Look limits how many messages are read.
	options := triage.ListOptions{Select: query.Select, Window: triage.WindowOf(inspected.Depth), Ambiguous: true}
	if query.Takes == nil {
		options.ScanLimit = maxReadToCount
		found.Unread += max(inspected.Messages-maxReadToCount, 0)
	}
	outcome, err = triage.List(ctx, h.Driver, triage.Place{Queue: q.Name}, options, func(m *broker.Stored) error {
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
	if inspected.Approximate && outcome.Incomplete != "" {
		found.Unread = max(found.Unread, inspected.Messages-outcome.Total, 1)
		outcome.Incomplete = ""
	}
	return found, outcome, err
}
