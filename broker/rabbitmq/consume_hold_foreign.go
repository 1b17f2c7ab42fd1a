package rabbitmq

// A queue with the name <source>.hold may be another application's, or contain its messages. Those foreign messages
// must stay, and before RabbitMQ 4.3 each read of them counts towards a delivery limit.

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

const (
	// maxForeign is how many foreign messages a sweep skips in search of ours.
	maxForeign = 100

	// foreignPause is how long an unchanged queue of foreign messages is left alone, where reading them counts.
	foreignPause = time.Hour
)

// foreignMessages records what the last sweep has found of other clients' messages. They are given back and never
// replaced by a copy, because that would have another exchange, routing key and user.
type foreignMessages struct {
	seen         int
	aloneAtDepth atomic.Int64 // the queue's depth if all its messages were foreign, or 0
	aloneAt      time.Time    // when aloneAtDepth was set
	warn         sync.Once
}

// areAlone reports whether the queue had only foreign messages less than foreignPause ago, and still has the same
// depth.
func (f *foreignMessages) areAlone(depth int) bool {
	return f.aloneAtDepth.Load() == int64(depth) && time.Since(f.aloneAt) < foreignPause
}

// isHeld reports whether Holdfast has held m. Without failure headers (Capture), it must have come through Holdfast's
// exchange. With them, they must not name the hold queue as the place where m failed: then a service consumes that
// queue itself, and m is one of its retries.
func (r *holdReturner) isHeld(m *broker.Stored) bool {
	if m.Capture == nil && m.CaptureErr == nil {
		return m.Message.Origin.Exchange == r.session.names.Exchange()
	}
	return headerText(m.Message.Headers[broker.HeaderQueue]) != r.queue
}

// skipForeign counts somebody else's message, and warns once.
func (r *holdReturner) skipForeign() {
	r.foreign.seen++
	r.foreign.warn.Do(func() {
		warning := "queue " + r.queue + " has messages that Holdfast did not hold, and they stay there. " +
			"If it is somebody else's queue, rename it or the source: its consumers would take held messages"
		switch {
		case r.requeueIsFree(): // reading them does no harm
		case r.limited:
			warning += ". Each poll counts towards its delivery limit, so held messages now only come back with holdfast resume"
		default:
			warning += ". Each poll counts as a delivery of them, so a delivery limit in a policy can delete them"
		}
		r.session.notify(broker.Notice{Kind: broker.NoticeWarning, Text: warning})
	})
}

// costsForeignDeliveries reports whether the sweep has raised the delivery count of foreign messages.
func (r *holdReturner) costsForeignDeliveries() bool { return r.foreign.seen > 0 && !r.requeueIsFree() }

// pauseForForeign returns a pause that lasts until a held message is due, and at least an idle pause. It also records
// if the last sweep found only foreign messages.
func (r *holdReturner) pauseForForeign(last *holdSweep) time.Duration {
	if last.taken == r.foreign.seen {
		r.foreign.aloneAtDepth.Store(int64(last.depth))
		r.foreign.aloneAt = time.Now()
	}
	return max(r.schedule.idlePause(), r.schedule.nextDue.Sub(r.now()))
}
