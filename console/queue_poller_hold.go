package console

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// This section is the part of a poll that counts a queue's held messages, and describes one of them.

// holdStatus describes the held messages of one queue. Error, Since, Lap and Returns are about one of the oldest.
type holdStatus struct {
	Held    int64     `json:"held"`
	Error   string    `json:"error,omitempty"`
	Since   time.Time `json:"since,omitzero"`   // when it began to fail; zero if that is not known
	Lap     int       `json:"lap,omitempty"`    // how often it has been held
	Returns time.Time `json:"returns,omitzero"` // when its present hold ends; known only on RabbitMQ

	// Charge describes the side effect of reading the hold queue, such as a counted delivery. It is empty if there is
	// none that needs a person's consent.
	Charge string `json:"charge,omitempty"`

	// Refused is how many of Held a busy service has postponed. Those wait in a delay queue, from which nobody can
	// resume them.
	Refused int64 `json:"refused,omitempty"`

	lapStartedAt time.Time           // when its present hold began
	counted      bool                // the broker has answered
	isGuess      bool                // all of Held may be ordinary retries
	failed       *queues.FailedCount // those that are held after their last attempt; nil unless the broker was asked
}

// IsZero makes omitzero leave an empty hold out of the JSON.
func (h holdStatus) IsZero() bool { return h.Held == 0 }

// Resumable is how many are in the hold queue, from which an operator can return them at once.
func (h holdStatus) Resumable() int64 { return h.Held - h.Refused }

// holdPoll asks one broker about its hold queues, during one poll.
type holdPoll struct {
	counter   *contents.Counter
	driver    broker.FailureQueueNamer
	listed    map[string]*management.Queue // by name, from RabbitMQ's management API; nil on other brokers
	options   contents.HoldCount           // how the counter may count, and what is already known
	errorLine func(*broker.Stored) string  // see errorLineFunc
}

func (p *queuePoller) newHoldPoll(b *Broker, errorLine func(*broker.Stored) string) holdPoll {
	h := holdPoll{driver: b.Driver, errorLine: errorLine, options: contents.HoldCount{Reading: contents.ReadOneIfBilled}}
	// Where the broker bills each read, a console with a lasting store reads one held message, and a temporary one
	// none.
	if p.temporary {
		h.options.Reading = contents.ReadUnbilled
	}
	for _, doctorPoll := range p.doctorPolls() {
		if doctorPoll.Broker == b.Name && doctorPoll.Facts != nil && doctorPoll.Facts.RabbitMQ != nil {
			h.listed = doctorPoll.listedQueues()
			h.options.ListedAt = doctorPoll.Facts.RabbitMQ.AskedAt
		}
	}
	h.options.QueueNames = b.listedQueueNames()
	counter, _ := p.counters.LoadOrStore(b.Name, &contents.Counter{Driver: b.Driver, Holds: contents.HoldsOf(b.Driver)})
	h.counter = counter.(*contents.Counter)
	return h
}

// ask counts the held messages of a source queue.
func (p holdPoll) ask(ctx context.Context, source string) holdStatus {
	if q := p.listed[p.driver.HoldPlace(source)]; q != nil {
		p.options.Listed = queues.FailureQueue{Messages: int(q.Messages), Unacked: int(q.Unacked), Counted: true}
	}
	held := p.counter.Held(ctx, source, p.options)
	h := holdStatus{
		Held: max(held.Messages, 0), Refused: held.Refused, Charge: held.Charge,
		counted: held.Messages >= 0, isGuess: held.IsGuess, failed: &held.Failed,
	}
	example := held.Example
	if example == nil {
		return h
	}
	h.Error = truncate(512, p.errorLine(example))
	if h.Resumable() == 0 { // the example is a postponed message; Capture has its failure headers
		h.Since = example.Capture.RefusedSince
		return h
	}
	h.Since = heldSince(example)
	h.Lap = example.Capture.Lap
	h.lapStartedAt = example.Capture.FailedAt
	return h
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
