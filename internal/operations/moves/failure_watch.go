package moves

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

const (
	failurePollInterval = time.Second

	// maxScanLag is by how many messages the depth of a queue may lag behind a scan.
	maxScanLag = 512
)

// failureWatch estimates how many copies fail again during a move, from the growth of the target's failure queues. That
// works with every consumer, and browses nothing.
type failureWatch struct {
	polledAt time.Time
	polled   int64 // how many copies were sent by then
	depths   map[string]depthHistory

	// Both are lower bounds. RabbitMQ does not count what a scan holds, so new failures raise the depth of the scanned
	// queue. Elsewhere they only keep it from falling.
	risen, notFallen int64
}

type depthHistory struct{ first, last, sentAtFirst int64 }

func (w *failureWatch) count() int64 { return max(w.risen, w.notFallen) }

// poll counts at most once a second, so a short move asks nothing. from is the failure queue of the messages, if any,
// and removes says that the move takes them out of it.
func (w *failureWatch) poll(ctx context.Context, driver queues.Counter, t *target, from string, removes bool) {
	if w.polledAt.IsZero() {
		w.polledAt = time.Now()
	}
	if time.Since(w.polledAt) < failurePollInterval {
		return
	}
	if w.depths == nil {
		w.start(driver, t, from)
	}
	sent := t.admitted - w.polled
	var rise int64
	for queue, h := range w.depths {
		depth, err := driver.Depth(ctx, queue)
		if err != nil || depth.Approximate {
			delete(w.depths, queue)
			continue
		}
		now := int64(depth.Messages)
		if h.first < 0 {
			h = depthHistory{first: now, last: now, sentAtFirst: t.admitted}
		}
		rise = max(rise, now-h.last)
		h.last = now
		w.depths[queue] = h
		if queue == from && removes {
			lag := int64(maxScanLag)
			if depth.Consumers == 0 && h.first+h.sentAtFirst >= t.expected { // the depth includes what the scan holds
				lag = min(sent, lag)
			}
			w.notFallen = min(now, now-h.first+t.admitted-h.sentAtFirst-lag)
		}
	}
	w.risen += min(rise, sent) // a leap is a scan that gives messages back
	w.polled = t.admitted
	w.polledAt = time.Now()
}

func (w *failureWatch) start(driver queues.Counter, t *target, from string) {
	names := append([]string{from}, t.DeadLetters...)
	if places, can := driver.(broker.Places); can {
		parked, _ := places.ParkedPlace(t.Name)
		names = append(names, parked)
	}
	w.depths = map[string]depthHistory{}
	for _, name := range names {
		if name != "" && name != t.Name {
			w.depths[name] = depthHistory{first: -1}
		}
	}
}
