package triage

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// A repeated import must not publish a message twice, but two different messages may be equal in every byte, and
// neither may be lost. So an import gives each message a mark, in the header [broker.HeaderImported], and looks for
// that mark in the destination. In a failure queue, a message without a mark, such as an original that the export has
// left there, is recognised by its content, and matches only one line.
//
// A failure store writes the same header when it gives a message back to its queue. Its marks have another form.

// queueIndex indexes the messages that a queue already has.
type queueIndex struct {
	marks     map[string]bool         // the marks of imported messages
	unmarked  map[messageKey]int      // counts the messages without such a mark that no line has matched yet
	givenBack map[string][]messageKey // the keys of the unmarked messages that a failure store gave back, by the store's mark
}

// add indexes a message of the queue. A message with the mark of a failure store is indexed by its content too, because
// it may have been exported before it got that mark.
func (idx *queueIndex) add(m *broker.Stored) {
	mark := textOf(m.Message.Headers[broker.HeaderImported])
	_, err := hex.DecodeString(mark)
	isMarkOfImport := mark != "" && err == nil // the mark of a failure store is not hexadecimal
	if isMarkOfImport {
		idx.marks[mark] = true
		// If it has failed again since that import, a newer export of it gets the mark of the new failure.
		if newMark := failureMark(NewEntry(m, Detail{}), m.Message); newMark != "" {
			idx.marks[newMark] = true
		}
		return
	}
	key := messageKeyOf(NewEntry(m, Detail{}), m.Message)
	idx.unmarked[key]++
	if mark != "" {
		idx.givenBack[mark] = append(idx.givenBack[mark], key)
	}
}

// takeMatch reports whether the message of a line is already in queue. If it finds the message by its content, it uses
// that message up, so that a second, equal line is still imported.
func (idx *queueIndex) takeMatch(mark string, e Entry, m *broker.Message, queue string) bool {
	if idx.marks[mark] {
		return true
	}
	for _, key := range idx.givenBack[mark] { // the line may have kept the mark of a failure store
		if found := idx.take(key); found {
			return true
		}
	}
	// Only a failure queue is searched by content. In a work queue, equal content proves nothing: a topic still has the
	// original, which its consumers have passed.
	isFailureQueue := queue == e.Queue || queuename.ForFailures(queue)
	// If the export has removed the message, an equal one in the queue is another message, unless it has the same id.
	mayStillBeThere := e.ID != "" || e.Removal == ""
	if !isFailureQueue || !mayStillBeThere {
		return false
	}
	return idx.take(messageKeyOf(e, m))
}

// take uses up one of idx.unmarked with this key, and reports whether there was one.
func (idx *queueIndex) take(key messageKey) bool {
	if idx.unmarked[key] == 0 {
		return false
	}
	idx.unmarked[key]--
	return true
}

// messageKey identifies a message that no import has marked.
type messageKey struct {
	id string // [Entry].ID, which may be empty
	at int64  // when it failed, in Unix seconds; only set if it has no message id either
	contentHash
}

func messageKeyOf(e Entry, m *broker.Message) messageKey {
	key := messageKey{id: e.ID, contentHash: hashContent(m)}
	if e.ID == "" && e.MessageID == "" {
		key.at = e.FailedAt.Unix()
	}
	return key
}

// markOf returns the mark for the message of a line. As far as possible, the same message gets the same mark from any
// export, and two equal messages get different ones. It uses the first of these that exists:
//   - the failure's id with its precise time (failureMark);
//   - the mark that an earlier import has given it;
//   - the producer's id and the time of the failure, with the number of equal lines before this one;
//   - a hash of the whole line, which includes its position in the queue.
func (run *importRun) markOf(line []byte, e Entry, m *broker.Message) string {
	earlierMark := textOf(m.Headers[broker.HeaderImported])
	sum := sha256.Sum256(line)
	ofFailure := failureMark(e, m)
	switch {
	case ofFailure != "":
		return ofFailure
	case earlierMark != "" && !run.usedMarks[earlierMark]: // use it only once: somebody may have copied it to other messages
		run.usedMarks[earlierMark] = true
		return earlierMark
	case e.MessageID != "" && !e.FailedAt.IsZero(): // the broker records only whole seconds, so this can repeat
		same := fmt.Sprintf("%q %d %x", e.MessageID, e.FailedAt.Unix(), hashContent(m))
		run.equalCounts[same]++
		sum = sha256.Sum256(fmt.Appendf(nil, "%s %d", same, run.equalCounts[same]))
	}
	return hex.EncodeToString(sum[:8])
}

// failureMark returns a mark made of the id, the time and the content of a failure. It is empty unless the failure has
// an id, and a time with a fraction of a second: a time in whole seconds could be the same for two equal messages.
func failureMark(e Entry, m *broker.Message) string {
	if e.ID == "" || e.FailedAt.Nanosecond() == 0 {
		return ""
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %d %x", e.ID, e.FailedAt.UnixNano(), hashContent(m)))
	return hex.EncodeToString(sum[:8])
}
