package contents

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file puts counts into the form in which a server records its polls.

// Poll counts the backlog and the held messages of a source queue. It is for a server with a fixed list of queues, such
// as the demo's.
func (c *Counter) Poll(ctx context.Context, source incident.Source, how HoldCount) incident.Queue {
	q := incident.Queue{Source: source, Held: incident.Unknown}
	depth, err := c.Driver.Depth(ctx, source.Queue)
	q.SetDepth(depth, err)
	new(c.Held(ctx, source.Queue, how)).AddTo(&q)
	return q
}

// AddTo puts the count into the poll of its source queue.
func (h *Held) AddTo(q *incident.Queue) {
	q.Held = h.Messages
	q.HeldIsGuess = h.IsGuess
	q.HeldFailed = &h.Failed
	q.Hold = h.Detail()
}

// Detail returns what pages show of the count.
func (h *Held) Detail() incident.HoldDetail {
	detail := incident.HoldDetail{Messages: max(h.Messages, 0), Refused: h.Refused, Charge: h.Charge}
	switch {
	case h.Example == nil:
	case detail.Messages == h.Refused: // the example is a postponed message
		detail.Since = h.Example.Capture.RefusedSince
	default:
		detail.Since = heldSince(h.Example)
		detail.Lap = h.Example.Capture.Lap
		detail.LapStartedAt = h.Example.Capture.FailedAt
	}
	return detail
}

// heldSince returns when the outage began for a held message, or zero if that is not known. That is usually its first
// failure. But a replayed message first failed before its replay, which says nothing about this outage. During its
// first hold, its last failure is used instead.
func heldSince(m *broker.Stored) time.Time {
	switch {
	case triage.ReplayID(m) == "":
		return m.Capture.FirstFailedAt
	case m.Capture.Lap <= 1:
		return m.Capture.FailedAt
	}
	return time.Time{}
}
