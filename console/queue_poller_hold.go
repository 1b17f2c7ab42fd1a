package console

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// holdStatus is the messages of a queue that wait for the end of an outage. All but Held and Charge describe one of the oldest.
type holdStatus struct {
	Held    int64     `json:"held"`
	Error   string    `json:"error,omitempty"`
	Since   time.Time `json:"since,omitzero"`
	Lap     int       `json:"lap,omitempty"`
	Returns time.Time `json:"returns,omitzero"`
	Charge  string    `json:"charge,omitempty"` // as in [broker.Depth]

	// Refused is how many of Held wait for a turn in a delay queue, from which nobody can resume them.
	Refused int64 `json:"refused,omitempty"`

	lapStartedAt time.Time           // this lap
	counted      bool                // the broker has answered
	isGuess      bool                // they may all be ordinary retries
	failed       *queues.FailedCount // nil unless the broker was asked
}

// IsZero keeps an empty hold out of the API.
func (h holdStatus) IsZero() bool { return h.Held == 0 }

// Resumable is how many are in the hold queue.
func (h holdStatus) Resumable() int64 { return h.Held - h.Refused }

// holdPoll asks one broker about its holds.
type holdPoll struct {
	counter   *contents.Counter
	driver    broker.Places
	listed    map[string]*management.Queue
	how       contents.HoldCount
	errorLine func(*broker.Stored) string
}

func (p *queuePoller) newHoldPoll(b *Broker, errorLine func(*broker.Stored) string) holdPoll {
	h := holdPoll{driver: b.Driver, errorLine: errorLine, how: contents.HoldCount{Reading: contents.ReadOneIfBilled}}
	if p.temporary {
		h.how.Reading = contents.ReadUnbilled
	}
	for _, l := range p.doctorPolls() {
		if l.Broker == b.Name && l.Facts != nil && l.Facts.RabbitMQ != nil {
			h.listed = l.listedQueues()
			h.how.ListedAt = l.Facts.RabbitMQ.AskedAt
		}
	}
	h.how.QueueNames = b.listedQueues()
	counter, _ := p.counters.LoadOrStore(b.Name, &contents.Counter{Driver: b.Driver, Holds: contents.HoldsOf(b.Driver)})
	h.counter = counter.(*contents.Counter)
	return h
}

func (poll holdPoll) ask(ctx context.Context, source string) holdStatus {
	if q := poll.listed[poll.driver.HoldPlace(source)]; q != nil {
		poll.how.Listed = queues.FailureQueue{Messages: int(q.Messages), Unacked: int(q.Unacked), Counted: true}
	}
	held := poll.counter.Held(ctx, source, poll.how)
	h := holdStatus{Held: max(held.Messages, 0), Refused: held.Refused, Charge: held.Charge, counted: held.Messages >= 0, isGuess: held.IsGuess, failed: &held.Failed}
	m := held.Example
	if m == nil {
		return h
	}
	h.Error = truncate(512, poll.errorLine(m))
	if h.Resumable() == 0 {
		h.Since = m.Capture.RefusedSince
		return h
	}
	h.Since = heldSince(m)
	h.Lap = m.Capture.Lap
	h.lapStartedAt = m.Capture.FailedAt
	return h
}

// heldSince is zero if it is not known. The first failure of a replayed message lies before its replay, so it says nothing about an outage.
func heldSince(m *broker.Stored) time.Time {
	switch {
	case triage.ReplayID(m) == "":
		return m.Capture.FirstFailedAt
	case m.Capture.Lap <= 1:
		return m.Capture.FailedAt
	}
	return time.Time{}
}

// listedQueues returns the names that RabbitMQ's management API has last given.
func (b *Broker) listedQueues() []string {
	if b.Look == nil {
		return nil
	}
	return slices.Sorted(maps.Keys(b.Look().listedQueues()))
}

func (l Look) listedQueues() map[string]*management.Queue {
	listed := map[string]*management.Queue{}
	if l.Facts == nil || l.Facts.RabbitMQ == nil {
		return listed
	}
	for i := range l.Facts.RabbitMQ.Queues {
		if q := &l.Facts.RabbitMQ.Queues[i]; q.VHost == l.VHost {
			listed[q.Name] = q
		}
	}
	return listed
}
