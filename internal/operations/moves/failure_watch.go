package moves

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

const (
	failurePollInterval = time.Second

	// maxScanLag is by how many messages the depth of a queue may lag behind a scan.
	maxScanLag = 512

	// settleTime lets the move's own scan finish its acks, so that it fetches nothing while another one browses.
	settleTime = 250 * time.Millisecond
)

// failureWatch finds out whether copies fail again during a move. It counts the target's failure queues, and browses
// them only once they have grown enough to stop the move.
type failureWatch struct {
	polledAt time.Time
	polled   int64 // how many copies were sent by then
	depths   map[string]depthHistory

	// Both are lower bounds. RabbitMQ does not count what a scan holds, so new failures raise the depth of the scanned
	// queue. Elsewhere they only keep it from falling.
	risen, notFallen int64

	// found copies were in those queues when they had grown by searchedAt.
	found, searchedAt int64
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
	names := append([]string{from, parkedQueue(driver, t)}, t.DeadLetters...)
	if t.ReplayTopic != "" {
		names = append(names, queuename.AfterReplayTopic(from, t.Name))
	}
	w.depths = map[string]depthHistory{}
	for _, name := range names {
		if name != "" && name != t.Name {
			w.depths[name] = depthHistory{first: -1}
		}
	}
}

// confirm counts the copies among the new failures, which may just as well have another cause.
func (w *failureWatch) confirm(ctx context.Context, driver queues.Counter, t *target, isCopy func(*broker.Stored) bool) {
	s, can := driver.(broker.Sifter)
	unexplained := w.count() - w.searchedAt
	if !can || unexplained <= w.searchedAt/4 || !queues.TooManyFailures(w.found+unexplained, t.admitted) {
		return
	}
	wait.Sleep(ctx, settleTime)
	w.searchedAt = w.count()
	for queue := range w.depths {
		q, err := readcost.Inspect(ctx, s, queue)
		if err != nil || !mayConfirmIn(ctx, q, queue == parkedQueue(driver, t)) {
			continue
		}
		var found int64
		_, _ = triage.List(ctx, s, triage.Place{Queue: queue}, triage.ListOptions{}, func(m *broker.Stored) error { // without a count, the check warns
			if isCopy(m) {
				found++
			}
			return nil
		})
		w.found = max(w.found, found)
	}
	wait.Sleep(ctx, settleTime) // until the broker has taken them back
}

func mayConfirmIn(ctx context.Context, q readcost.Queue, ours bool) bool {
	if !ours {
		return q.Cost(ctx, readcost.AnyQueue).AllowsExtraRead()
	}
	cost := q.Cost(ctx, readcost.OwnQueue)
	return !cost.NeedsConsent() && !cost.Delays
}

func parkedQueue(driver queues.Counter, t *target) (parked string) {
	if places, can := driver.(broker.Places); can {
		parked, _ = places.ParkedPlace(t.Name)
	}
	return parked
}

// recogniseCopies returns a test for the copies of the move that is about to send next.
func (g *Checker) recogniseCopies(next *broker.Stored, a broker.Action) func(*broker.Stored) bool {
	return func(m *broker.Stored) bool {
		if g.Move.Kind == queues.Import { // each line has a mark of its own
			return m.Message.Headers[broker.HeaderImported] != nil && triage.FailedAt(m).Unix() >= g.began.Unix()
		}
		id, stamped := a.Stamp[broker.HeaderReplayID].(string)
		if !stamped {
			id = triage.ReplayID(next)
		}
		return id != "" && triage.ReplayID(m) == id
	}
}
