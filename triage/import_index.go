package triage

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// queueIndex indexes the messages that a queue already has.
type queueIndex struct {
	marks    map[string]bool         // of earlier imports
	others   map[messageKey]int      // the other messages
	returned map[string][]messageKey // those of the others that a failure store gave back, by its mark
}

// add does not take the mark of a failure store for an import's: an export of that message may be older than the mark.
func (idx *queueIndex) add(m *broker.Stored) {
	mark := textOf(m.Message.Headers[broker.HeaderImported])
	_, err := hex.DecodeString(mark)
	isMarkOfImport := mark != "" && err == nil // the mark of a failure store is not hexadecimal
	if isMarkOfImport {
		idx.marks[mark] = true
		if own := failureMark(NewEntry(m, Detail{}), m.Message); own != "" { // it may have failed again since that import
			idx.marks[own] = true
		}
		return
	}
	key := messageKeyOf(NewEntry(m, Detail{}), m.Message)
	idx.others[key]++
	if mark != "" {
		idx.returned[mark] = append(idx.returned[mark], key)
	}
}

// has reports whether the message of a line is already in the queue. Each message matches only one line, because two may
// be equal. A message that the export removed counts as absent, unless a mark or an id distinguishes it from an equal
// one. In a live queue only a mark counts: a topic still has the original, which its readers have passed.
func (idx *queueIndex) has(mark string, e Entry, m *broker.Message, queue string) bool {
	keepsLetters := queue == e.Queue || queuename.ForFailures(queue)
	if idx.marks[mark] {
		return true
	}
	for _, key := range idx.returned[mark] {
		if found := idx.take(key); found {
			return true
		}
	}
	// If the export has removed the message, an equal one in the queue is another message, unless it has the same id.
	mayStillBeThere := e.ID != "" || e.Removal == ""
	if !keepsLetters || !mayStillBeThere {
		return false
	}
	return idx.take(messageKeyOf(e, m))
}

// take uses up one of the other messages.
func (idx *queueIndex) take(key messageKey) bool {
	if idx.others[key] == 0 {
		return false
	}
	idx.others[key]--
	return true
}

// messageKey identifies a message that no import has marked.
type messageKey struct {
	id string // of the failure, where it has one
	at int64  // when it failed, if it has no id at all
	contentHash
}

func messageKeyOf(e Entry, m *broker.Message) messageKey {
	f := messageKey{id: e.ID, contentHash: hashContent(m)}
	if e.ID == "" && e.MessageID == "" {
		f.at = e.FailedAt.Unix()
	}
	return f
}

// markOf returns a mark that identifies the message of a line, even after another export. It prefers the failure's id
// with its time to the nanosecond. Failing that, it uses the mark of an earlier import, then the producer's id, then the
// line itself. Two equal messages get different marks, based on how many came before them or on their positions.
func (i *importRun) markOf(line []byte, e Entry, m *broker.Message) string {
	earlier := textOf(m.Headers[broker.HeaderImported])
	sum := sha256.Sum256(line)
	own := failureMark(e, m)
	switch {
	case own != "":
		return own
	case earlier != "" && !i.usedMarks[earlier]: // somebody may have copied it to other messages
		i.usedMarks[earlier] = true
		return earlier
	case e.MessageID != "" && !e.FailedAt.IsZero(): // a dead letter's time has only whole seconds
		same := fmt.Sprintf("%q %d %x", e.MessageID, e.FailedAt.Unix(), hashContent(m))
		i.equalCounts[same]++
		sum = sha256.Sum256(fmt.Appendf(nil, "%s %d", same, i.equalCounts[same]))
	}
	return hex.EncodeToString(sum[:8])
}

// failureMark is empty unless the failure has an id and a precise time.
func failureMark(e Entry, m *broker.Message) string {
	if e.ID == "" || e.FailedAt.Nanosecond() == 0 {
		return ""
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %d %x", e.ID, e.FailedAt.UnixNano(), hashContent(m)))
	return hex.EncodeToString(sum[:8])
}
