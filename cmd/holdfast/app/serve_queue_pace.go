package app

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/internal/operations/contents"
)

// An open page of the console has the server poll more often. This file keeps that from raising the bill on SQS and
// Pub/Sub: those are left out of the additional polls, and only count their held messages more often.

// pageDemand is what the console's pages have asked of a [queueWatch].
type pageDemand struct {
	askedAt atomic.Pointer[time.Time]
	moved   atomic.Bool // messages were moved since the last poll began
}

func (d *pageDemand) isPageOpen() bool {
	at := d.askedAt.Load()
	return at != nil && time.Since(*at) <= queueWatchInterval
}

// pollQueues is [console.Config].PollQueues.
func (s *Site) pollQueues(ctx context.Context, maxAge time.Duration) {
	for _, b := range s.brokers {
		b.watch.demand.askedAt.Store(new(time.Now()))
		if maxAge == 0 {
			b.watch.demand.moved.Store(true)
		}
	}
	s.Server.PollQueues(ctx, maxAge)
}

// recountAfterMove counts the failure queues again if messages were moved. The poll that begins now would otherwise put
// their old counts beside its new ones. It does not where requests are billed.
func (s *Site) recountAfterMove(ctx context.Context, b *siteBroker) {
	if !b.watch.demand.moved.Load() || b.watch.billed {
		return
	}
	if mirror := s.Service.mirror; mirror == nil || mirror.Mirror == nil || !mirror.Status().Reading { // a read hides messages from a count
		b.finder.recount(ctx, DefaultTimeout)
	}
}

// joinsPoll reports whether the watch takes part in the poll that begins now.
func (w *queueWatch) joinsPoll() bool {
	moved := w.demand.moved.Swap(false)
	return !w.billed || moved || time.Since(w.polledAt) >= queueWatchInterval
}

// countsHoldForPage reports whether an open page needs a new count of a queue's held messages, although that is billed
// and not due. `holdfast console` may be pointed at any number of queues, so it asks only about those with parked
// messages.
func (w *queueWatch) countsHoldForPage(queue string) bool {
	if !w.billed || !w.demand.isPageOpen() {
		return false
	}
	parked, _ := w.Driver.ParkedPlace(queue)
	return !w.temporary || w.lastScan().counts[parked] > 0
}

// holdReading lets a count read one held message where that is billed, so that an open page of serve can name the error.
func (w *queueWatch) holdReading() contents.HoldReading {
	if w.demand.isPageOpen() && !w.temporary {
		return contents.ReadOneIfBilled
	}
	return contents.ReadUnbilled
}
