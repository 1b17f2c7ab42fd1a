package queuestate

import (
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// A queue's failed messages can lie in three places: in dead-letter queues on the broker, in the failure store, and in
// the hold. The hold also has messages that a handler has postponed, and those have not failed. Outside Kafka, there is
// a fourth: a consumer that keeps an order holds them in their places. This file collects the counts, and package
// contents adds them up.

// FailedParts says where the failed messages of a queue lie, as of a server's last poll.
type FailedParts struct {
	InHold   queues.FailedCount
	OnBroker map[string]DeadLetterCount // by dead-letter queue, for those that no failure store takes
	InStore  int64

	Listed        bool      // a server has looked for the queue's dead letters
	MayLackQueues bool      // OnBroker may be incomplete
	LastNewAt     time.Time // when a server last saw new dead letters

	// HasOtherGroups says that the queue is one of several consumer groups of a topic, so the topic's name does not
	// identify it.
	HasOtherGroups bool

	// Package contents sets these. Unread has the dead letters that were only counted on the broker, and not read.
	// Adopted are stored dead letters that count for the queue, although they do not name it as where they failed.
	Unread  queues.FailedCount
	Adopted []queues.UnnamedLetters
}

// DeadLetterCount is the depth of a dead-letter queue.
type DeadLetterCount struct {
	Messages  int64 // may be [incident.Unknown]
	MayBeLive bool  // only the queue's name suggests failures, so it may have live work
}

// WhyUncounted says what the number of failed messages leaves out, or is empty.
func (s Status) WhyUncounted() string {
	switch {
	case s.FailedParts.InHold.FailedAtLeast: // FailedAtLeast marks a count that lacks something
		return "Its held messages could not be counted"
	case s.HeldInPlace.FailedAtLeast:
		return "Its consumers keep an order, so failed messages may wait with them. Only their log shows those, unless they report to serve"
	case !s.FailedParts.Unread.FailedAtLeast:
		return ""
	}
	for _, place := range s.DeadLetterQueues {
		if c := s.FailedParts.OnBroker[place]; c.MayBeLive && c.Messages > 0 {
			return "Unread messages in " + place + " are not counted, because they may be live work"
		}
	}
	return "Some of its dead letters could not be counted"
}

// AllRetrying is Retrying plus the postponed messages, which the commands count as retrying too.
func (s Status) AllRetrying() int64 {
	if s.Postponed == 0 {
		return s.Retrying
	}
	return max(s.Retrying, 0) + s.Postponed
}

// HeldAfterLastAttempt is Held without the postponed messages.
func (s Status) HeldAfterLastAttempt() int64 { return s.FailedParts.InHold.Failed }

// heldCount is the number of failed messages in the hold. It has its own time, because on Pub/Sub the hold can be
// counted although the queue itself cannot.
type heldCount struct {
	queues.FailedCount
	At time.Time
}

func (t *Track) noteHeld(seen incident.Queue, now time.Time) {
	if seen.HeldFailed != nil {
		t.HeldFailed = heldCount{*seen.HeldFailed, now}
		t.HoldDetail = seen.Hold
	}
	switch {
	case seen.HidesInPlace:
		t.MayHoldInPlace = true
	case seen.Totals != nil:
		t.MayHoldInPlace = seen.Totals.KeepsOrder && seen.Totals.Unsettled > 0
	}
}

// describeFailed sets FailedParts and Postponed of the status. Counts that are too old become unknown.
func (b *statusBuilder) describeFailed() {
	t := &b.Track
	parts := t.DeadLetterHistory.failedParts(t.AskedAt)
	pollsHaveStopped := !t.AskedAt.IsZero() && !t.isRecent(t.AskedAt, b.now)
	brokerIsLost := t.Trouble == incident.Unreachable && !b.fresh
	if pollsHaveStopped || brokerIsLost {
		parts.OnBroker = nil
		parts.MayLackQueues = true
	}
	parts.HasOtherGroups = t.HasOtherGroups
	parts.InHold = t.HeldFailed.FailedCount
	b.status.Hold = t.HoldDetail
	if b.now.Sub(t.HeldFailed.At) > freshFor+t.Every { // the count of the hold is too old
		parts.InHold = queues.CountFailed(incident.Unknown)
		b.status.Hold = incident.HoldDetail{}
	}
	b.status.FailedParts = parts
	b.status.HeldInPlace = b.heldInPlace()
	if parts.InHold.Failed >= 0 { // it is known
		b.status.Postponed = max(b.status.Held-parts.InHold.Failed, 0)
	}
}

// heldInPlace counts the messages that consumers hold in their places. To the broker those are only unacknowledged, like
// healthy ones. So without reports, their number is unknown.
func (b *statusBuilder) heldInPlace() (count queues.FailedCount) {
	if b.Track.MayHoldInPlace && len(b.reporting) == 0 {
		return queues.CountFailed(incident.Unknown)
	}
	for _, r := range b.reporting {
		count.Failed += r.HeldInPlace
	}
	return count
}

// failedParts returns the counts of dead letters at the poll of askedAt. If that poll's list of dead-letter queues was
// incomplete, a queue that it lacks counts as unknown, and not as empty.
func (h *deadLetterHistory) failedParts(askedAt time.Time) FailedParts {
	// An incomplete list sets MayLackQueues only if no place is known. Otherwise it shows as unknown counts, below.
	parts := FailedParts{
		OnBroker: map[string]DeadLetterCount{}, LastNewAt: h.LastAt,
		Listed: h.Listed || len(h.Marks) > 0, MayLackQueues: h.Partial && len(h.Marks) == 0,
	}
	for place, m := range h.Marks {
		switch {
		case place == "": // the failure store
			parts.InStore = m.Waiting
		case m.SeenAt.Equal(askedAt):
			parts.OnBroker[place] = DeadLetterCount{Messages: m.Waiting, MayBeLive: m.MayBeLive}
		case h.Partial:
			parts.OnBroker[place] = DeadLetterCount{Messages: incident.Unknown, MayBeLive: m.MayBeLive}
		}
	}
	return parts
}
