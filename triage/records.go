package triage

import (
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// A failed message can carry up to three records of its failure: Holdfast's failure headers (m.Capture), the broker's
// own record (m.DeadLettered and x-death), and the headers of another library (see package dlqformat). They may be from
// different failures, because a replayed copy keeps Holdfast's headers as its history. This file reads basic facts from
// whichever record applies.

// parkedByHoldfast reports whether Holdfast has given up on m, and put it where it is. The headers of other libraries
// are then older than this failure, or made up.
func parkedByHoldfast(m *broker.Stored) bool { return m.Capture != nil && m.Capture.Reason != "" }

// readCapture reads Holdfast's failure headers from m, whichever queue they name. It returns nil if there are none.
func readCapture(m *broker.Message) (*broker.Capture, error) {
	header := func(name string) (any, bool) {
		v, there := m.Headers[name]
		return v, there
	}
	return broker.ReadCapture(header, "")
}

// isDeadLettered reports whether the broker put m where it is. Any failure headers are then from an earlier failure.
func isDeadLettered(m *broker.Stored) bool {
	return m.DeadLettered != "" && !parkedByHoldfast(m)
}

// deadLetterOf converts m for the readers of other libraries' formats.
func deadLetterOf(m *broker.Stored) dlqformat.DeadLetter {
	return dlqformat.DeadLetter{
		Queue: m.Queue, Type: m.Message.Type, Headers: m.Message.Headers, Body: m.Message.Body,
		Key: m.Message.Origin.Key, DeadLettered: m.DeadLettered != "", Custom: m.Message.Formats.Custom(),
	}
}

// libraryRecord returns the record of the library that dead-lettered m. It is zero if Holdfast parked m.
func libraryRecord(m *broker.Stored) dlqformat.Record {
	if parkedByHoldfast(m) {
		return dlqformat.Record{}
	}
	return dlqformat.Read(deadLetterOf(m))
}

// LibraryID returns the id by which the library that dead-lettered m knows it, if there is one. After a
// replay, [Entry].ID comes from the failure headers instead.
func LibraryID(m *broker.Stored) string { return libraryRecord(m).ID }

// Name returns a readable name for m: the id in its failure headers, or its message id, or the id from another library.
// It returns "" if m has none of these.
func Name(m *broker.Stored) string {
	switch {
	case m.Capture != nil:
		return m.Capture.ID
	case m.Message.ID != "":
		return m.Message.ID
	default:
		return libraryRecord(m).ID
	}
}

// FailedAt returns when m failed last, according to its failure headers, the library that dead-lettered
// it, or its last dead-lettering. It is zero if m has no such record.
func FailedAt(m *broker.Stored) (at time.Time) {
	if m.Capture != nil {
		at = m.Capture.FailedAt
	}
	if parkedByHoldfast(m) {
		return at
	}
	libraryTime := dlqformat.Read(deadLetterOf(m)).FailedAt
	if libraryTime.IsZero() && cameFromKafka(m.Message) {
		libraryTime = m.Message.Timestamp // on Kafka, fall back on the timestamp of the dead letter itself
	}
	if libraryTime.After(at) && isPlausibleTime(libraryTime) {
		at = libraryTime.UTC()
	}
	if m.Capture != nil && !isDeadLettered(m) { // the broker has not put it here, so its x-death does not count
		return at
	}
	if deaths := Deaths(m); len(deaths) > 0 && deaths[0].Time.After(at) {
		at = deaths[0].Time
	}
	return at
}

func cameFromKafka(m *broker.Message) bool {
	return dlqformat.IsKafkaRecord(m.Headers) || dlqformat.KafkaSourceOf(m.Headers, m.Formats.Custom()).Topic != ""
}

// isPlausibleTime reports whether t lies after 1970, and less than a day in the future. A made-up time could otherwise
// stay the latest failure of its [Group] for ever.
func isPlausibleTime(t time.Time) bool { return t.Unix() > 0 && time.Until(t) < 24*time.Hour }

// Replays returns how often m was replayed before.
func Replays(m *broker.Stored) int64 {
	n, _ := integerOf(replayHeader(m, broker.HeaderReplays))
	return max(n, 0)
}

// ReplayID returns the id of the last replay of m, or "" if there was none.
func ReplayID(m *broker.Stored) string { return textOf(replayHeader(m, broker.HeaderReplayID)) }

// replayHeader returns a header that a replay has written. If a library has since wrapped the failed copy in a report,
// it reads the header from the message inside.
func replayHeader(m *broker.Stored, name string) any {
	inner, _ := m.Unwrapped()
	return inner.Headers[name]
}
