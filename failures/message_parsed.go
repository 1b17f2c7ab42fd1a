package failures

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/triage"
)

// parsedMessage is a stored message with the details of its failure, read from its headers and body.
type parsedMessage struct {
	storedMessage
	entry     triage.Entry
	errorText string               // unmasked; see [failureToGroup]
	reading   *fingerprint.Reading // the parsed errorText; the messages of a batch with equal errors share it
	group     fingerprint.Group    // the group of its error; a join or a split may list the message under another

	// failedAt equals arrivedAt if the message does not say when it failed. If it does say, failedAt is capped at a
	// microsecond before arrivedAt, so that the two cases can be told apart.
	failedAt time.Time

	libraryID string      // the id that its library has given it, such as that of a Celery task
	masked    maskedError // set by [parsedMessage.mask]

	keptInOldGroup bool // group is that of older grouping rules: see [messageGrouper.keepOldGroups]
}

func parseMessages(messages []storedMessage) []*parsedMessage {
	all := make([]*parsedMessage, len(messages))
	readings := map[string]*fingerprint.Reading{}
	for i, m := range messages {
		parsed := &parsedMessage{
			storedMessage: m, entry: triage.NewEntry(m.Stored, triage.Detail{NoGroup: true}),
			errorText: failureToGroup(m.Stored), failedAt: m.arrivedAt,
		}
		parsed.reading = readings[parsed.errorText]
		if parsed.reading == nil {
			parsed.reading = fingerprint.Read(parsed.errorText)
			readings[parsed.errorText] = parsed.reading
		}
		parsed.group = parsed.reading.Group(currentRulesVersion)
		parsed.entry.Group = parsed.group.ID
		if at := parsed.entry.FailedAt; at.Unix() > 0 { // neither the zero time nor the Unix epoch is a time of failure
			parsed.failedAt = slices.MinFunc([]time.Time{at, m.arrivedAt.Add(-time.Microsecond)}, time.Time.Compare)
		}
		if parsed.entry.Library != "" {
			parsed.libraryID = triage.LibraryID(m.Stored)
		}
		all[i] = parsed
	}
	return all
}

func indexBySeq(parsed []*parsedMessage) (bySeq map[int64]*parsedMessage, seqs []int64) {
	bySeq = make(map[int64]*parsedMessage, len(parsed))
	for _, m := range parsed {
		bySeq[m.seq] = m
		seqs = append(seqs, m.seq)
	}
	return bySeq, seqs
}

// id prefers the library's id, which a message has before and after a replay.
func (m *parsedMessage) id() string { return cmp.Or(m.libraryID, m.entry.ID, m.entry.MessageID) }

func (m *parsedMessage) messageType() string { return cmp.Or(m.entry.Task, m.entry.MessageType) }

func (m *parsedMessage) reason() string { return filter.ReasonOf(m.Stored, m.entry.Reason) }

func (m *parsedMessage) undated() bool { return m.failedAt.Equal(m.arrivedAt) }

// firstFailedAt is zero if the message does not say.
func (m *parsedMessage) firstFailedAt() time.Time {
	return cmp.Or(m.entry.FirstFailedAt, m.entry.FailedAt, m.entry.Timestamp)
}

// beganAt returns when the message first had its present error. That is the time of its first failed attempt, if that
// attempt had the same error and was not long ago, and if the message is not a replayed copy. Otherwise it is failedAt.
func (m *parsedMessage) beganAt() time.Time {
	const maxEarlier = day / 2 // a group counts as new for a day from this time, and should still be new when it appears
	c := m.Capture
	if c == nil {
		return m.failedAt
	}
	beganShortlyBefore := c.FirstFailedAt.Before(m.failedAt) && m.failedAt.Sub(c.FirstFailedAt) <= maxEarlier
	if !beganShortlyBefore || triage.ReplayID(m.Stored) != "" {
		return m.failedAt
	}
	// The headers have the first error in a shorter form, so shorten the last one alike before comparing their groups.
	shortened := func(text string) string { return broker.CutText(fingerprint.CauseWithin(text, maxLine), maxLine) }
	hadSameError := c.FirstError == c.Error || fingerprint.ID(c.FirstError) == fingerprint.ID(shortened(c.Error))
	if !hadSameError {
		return m.failedAt
	}
	return c.FirstFailedAt
}

// beganBefore reports whether the message had its present error before a time.
func (m *parsedMessage) beganBefore(at time.Time) bool {
	if m.failedAt.Before(at) {
		return true
	}
	// The first test is cheap. beganAt may have to parse two errors.
	return m.firstFailedAt().Before(at) && m.beganAt().Before(at)
}
