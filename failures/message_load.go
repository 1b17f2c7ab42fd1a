package failures

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/envelope"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file reads whole messages from the store. A body may be large, so most callers read a batch at a time, within
// [batchLimits].

// storedMessage is a row of the table messages: a message as it has arrived.
type storedMessage struct {
	*broker.Stored
	seq, queueID   int64 // its number, and the id of the [Place] from which it was taken
	storedBytes    int   // of envelope and body
	arrivedAt      time.Time
	maybeDuplicate bool // as [Summary].MaybeTwice

	original *storedMessage // the message of which this is an edited copy; only an [originalFinder] sets it
}

// loadMessages returns those of the messages that exist, lowest number first, and flags the secret ones (see
// [hideSecrets]). The caller bounds their total size.
func loadMessages(t *tx, seqs []int64) []storedMessage {
	all := make([]storedMessage, 0, len(seqs))
	var m storedMessage
	var encodedEnvelope, body []byte
	var brokerName string
	columns := `seq, place, weight, arrived_at, twice, envelope, body`
	into := sqlArgs{&m.seq, &m.queueID, &m.storedBytes, (*micros)(&m.arrivedAt), &m.maybeDuplicate, &encodedEnvelope, &body}
	// The broker decides which schema registry decodes the body. The rescue of a damaged store does without it.
	if content.HasBrokerRegistries(t.formats) && !t.rescuing {
		columns += `, (SELECT p.broker FROM {places} p WHERE p.id = place)`
		into = append(into, &brokerName)
	}
	where, args := t.seqIn(seqs)
	t.Each(`SELECT `+columns+` FROM {messages} WHERE `+where+` ORDER BY seq`, args, into, func() {
		m.Stored = decodeEnvelope(encodedEnvelope, body)
		m.Message.Formats = t.formats.OfBroker(brokerName)
		all = append(all, m)
	})
	hideSecrets(t, all)
	return all
}

// decodeEnvelope returns just the body and a CaptureErr if the envelope is damaged. So one bad row does not stop the
// work on others, and its body can still be exported.
func decodeEnvelope(encoded, body []byte) *broker.Stored {
	m, err := envelope.Read(encoded, body)
	if err != nil {
		return &broker.Stored{Message: &broker.Message{Body: body}, CaptureErr: err}
	}
	return m
}

// loadBatch loads as many of the first messages as fit into a batch, and returns the other numbers.
func loadBatch(t *tx, seqs []int64) (some []storedMessage, rest []int64) {
	n := min(len(seqs), batchLimits.Messages)
	sizes := make(map[int64]int, n)
	var seq int64
	var size int
	where, args := t.seqIn(seqs[:n])
	t.Each(`SELECT seq, weight FROM {messages} WHERE `+where, args, sqlArgs{&seq, &size}, func() { sizes[seq] = size })
	n = countFittingBatch(seqs[:n], func(seq int64) int { return sizes[seq] })
	return loadMessages(t, seqs[:n]), seqs[n:]
}

// countFittingBatch returns how many of the first things fit into a batch, and at least one if there is one.
func countFittingBatch[T any](things []T, size func(T) int) int {
	sum := 0
	for i, thing := range things {
		sum += size(thing)
		if i > 0 && sum > batchLimits.Bytes {
			return i
		}
	}
	return len(things)
}

// seqRange returns the numbers from after+1 to upTo, but no more than a batch has.
func seqRange(after, upTo int64) (seqs []int64) {
	for seq := after + 1; seq <= upTo && len(seqs) < batchLimits.Messages; seq++ {
		seqs = append(seqs, seq)
	}
	return seqs
}

// eachMessage yields those of the messages that exist. It loads a batch at a time.
func eachMessage(t *tx, seqs []int64) iter.Seq[storedMessage] {
	return func(yield func(storedMessage) bool) {
		for rest := seqs; len(rest) > 0; {
			var some []storedMessage
			some, rest = loadBatch(t, rest)
			for _, m := range some {
				if !yield(m) {
					return
				}
			}
		}
	}
}

// forEachBatch loads the messages a batch at a time, and calls visit with each batch. No transaction is open while
// visit runs.
func forEachBatch(ctx context.Context, db database, seqs []int64, visit func([]storedMessage) error) error {
	for len(seqs) > 0 {
		var some []storedMessage
		err := db.read(ctx, "reading messages", func(t *tx) error {
			some, seqs = loadBatch(t, seqs)
			return nil
		})
		if err == nil {
			err = visit(some)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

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
