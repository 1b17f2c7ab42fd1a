// Package outcome decides what became of a replayed message. A replay sends a copy of a dead letter back to its queue.
// A consumer that does not use Holdfast reports nothing about that copy, so its outcome must be inferred. Both "replay
// --wait" and the failure store's replays use these rules.
//
// [Identity] and values.go tell whether a new dead letter is the copy, [SameCause] whether it has failed as before, and
// [Silence] what it means if none comes.
package outcome

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// Identity returns a value that is the same for a dead letter and for its copy when that has failed again. It
// recognises the copy if the consumer has dropped the headers that the replay added, as Dramatiq and most hand-written
// code do. Holdfast and the broker keep those headers. So it is "" for a message that Holdfast has parked, and for one
// without a library's id that only the broker has moved.
func Identity(m *broker.Stored) string {
	if movedByHoldfast := m.Capture != nil && m.Capture.Reason != ""; movedByHoldfast {
		return ""
	}
	if id := libraryID(m.Message); id != "" {
		return id
	}
	if movedOnlyByBroker := m.DeadLettered != "" && !dlqformat.WasDelayed(m.Message.Headers); movedOnlyByBroker {
		return ""
	}
	sum := sha256.Sum256(m.FreshBody())
	return hex.EncodeToString(sum[:16])
}

// libraryID is the id that another library has given the message, or "".
func libraryID(m *broker.Message) string {
	return dlqformat.MessageID(dlqformat.DecodedHeaders(m.Headers, m.Body), m.Body)
}

// SameCause reports whether a copy has failed with the same kind of error as its original. A new failure without an
// error counts as the same, since it shows no other cause.
func SameCause(before, after string) bool {
	return isUnexplained(after) || fingerprint.SameGroup(before, after)
}

func isUnexplained(text string) bool {
	return text == "" || strings.HasPrefix(text, fingerprint.NoError) || strings.HasPrefix(text, fingerprint.Unexplained)
}
