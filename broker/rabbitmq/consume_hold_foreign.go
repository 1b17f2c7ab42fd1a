package rabbitmq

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

// foreignMessages is what the last sweep has found of somebody else's. They are given back and never
// renewed, because a copy would have another exchange, routing key and user.
type foreignMessages struct {
	seen         int
	aloneAtDepth atomic.Int64 // the queue's depth if it had none of ours, or 0
	aloneAt      time.Time
	warn         sync.Once
}

func (f *foreignMessages) areAlone(depth int) bool {
	return f.aloneAtDepth.Load() == int64(depth) && time.Since(f.aloneAt) < foreignPause
}

// isHeld reports whether Holdfast has put m into the hold queue. The queue's name does not prove that.
func (r *holdReturner) isHeld(m *broker.Stored) bool {
	if m.Capture == nil && m.CaptureErr == nil {
		return m.Message.Origin.Exchange == r.session.names.Exchange()
	}
	return headerText(m.Message.Headers[broker.HeaderQueue]) != r.queue // otherwise it is a retry of that queue's own consumer
}

// skipForeign counts somebody else's message, and warns once.
func (r *holdReturner) skipForeign() {
	r.foreign.seen++
	r.foreign.warn.Do(func() {
		warning := "queue " + r.queue + " has messages that Holdfast did not hold, and they stay there. " +
			"If it is somebody else's queue, rename it or the source: its consumers would take held messages"
		switch {
		case r.requeueIsFree():
		case r.limited:
			warning += ". Each poll counts towards its delivery limit, so held messages now only come back with holdfast resume"
		default:
			warning += ". Each poll counts as a delivery of them, so a delivery limit in a policy can delete them"
		}
		r.session.notify(broker.Notice{Kind: broker.NoticeWarning, Text: warning})
	})
}

// chargesForeign reports whether the sweep costs somebody else's messages a delivery.
func (r *holdReturner) chargesForeign() bool { return r.foreign.seen > 0 && !r.requeueIsFree() }

// pauseForForeign puts off the next sweep until one of our messages needs it.
func (r *holdReturner) pauseForForeign(last *holdSweep) time.Duration {
	if last.taken == r.foreign.seen {
		r.foreign.aloneAtDepth.Store(int64(last.depth))
		r.foreign.aloneAt = time.Now()
	}
	return max(r.schedule.idlePause(), r.schedule.nextDue.Sub(r.now()))
}
