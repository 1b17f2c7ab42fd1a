package queuestate

import (
	"time"

	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// A queue's failed messages can lie in three places: in dead-letter queues on the broker, in the failure store, and in
// the hold, where they wait for another try after their last attempt. The hold also has messages that a handler has
// postponed, and those have not failed. This file collects the counts, and package contents adds them up.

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

	// Package contents sets these. Unread counts the dead letters that were only counted on the broker, and not read.
	// Adopted are stored dead letters that count for the queue, although they do not name it as their origin.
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
	case s.FailedParts.InHold.FailedAtLeast:
		return "Its held messages could not be counted"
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
	}
}

// GlanceBeside is [Queue.Glance] for numbers that a reader of the record, such as the console, has got from the broker
// itself. Where those are poorer than what the servers have recorded, the record stays.
func (q *Queue) GlanceBeside(seen incident.Queue, now time.Time) {
	t := &q.Track
	if seen.HeldFailed == nil { // the reader has not counted the failed messages in the hold
		if seen.Held == incident.Unknown && t.fresh(now) {
			seen.Held = t.Held
			seen.HeldIsGuess = t.HeldIsGuess
		}
		if seen.Guessed && t.AskedAt.IsZero() { // the queue may have no service, so nothing suggests that it has a hold
			seen.HeldFailed = &queues.FailedCount{}
		}
	}
	t.subtractReturned(seen.Held)

	// A depth without a count of consumers may include delayed messages, as that of SQS does.
	hasRecentCounters := t.Baseline != nil && now.Sub(t.AnsweredAt) < time.Minute
	recordIsBetter := seen.Consumers == incident.Unknown && hasRecentCounters
	if !recordIsBetter {
		q.Glance(seen, now)
		return
	}
	t.noteHeld(seen, now)
	if seen.Held != incident.Unknown {
		t.Held = seen.Held
	}
}

// subtractReturned takes a newer count of the hold. The number of retries is DelayedOrHeld minus the hold. So if
// messages have left the hold since the last poll, as by a replay, DelayedOrHeld must fall too, or they would pass for
// retries.
func (t *Track) subtractReturned(held int64) {
	if t.Baseline != nil && held >= 0 && held < t.Held {
		returned := t.Held - held
		t.Baseline = new(*t.Baseline) // a copy
		t.Baseline.DelayedOrHeld = max(t.Baseline.DelayedOrHeld-returned, 0)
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
	if b.now.Sub(t.HeldFailed.At) > freshFor+t.Every {
		parts.InHold = queues.CountFailed(incident.Unknown)
	}
	b.status.FailedParts = parts
	if parts.InHold.Failed >= 0 {
		b.status.Postponed = max(b.status.Held-parts.InHold.Failed, 0)
	}
}

// failedParts returns the counts of dead letters at the poll of askedAt. If that poll's list of dead-letter queues was
// incomplete, a queue that it lacks counts as unknown, and not as empty.
func (h *deadLetterHistory) failedParts(askedAt time.Time) FailedParts {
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
