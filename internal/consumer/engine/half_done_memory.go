package engine

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
)

// noteMemory has the notes (see half_done.go) that this consumer has made lately. It serves the messages that come back
// without theirs, and spares a message whose work another call has finished.
type noteMemory struct {
	mu    sync.Mutex
	notes map[noteKey]knownNote
}

type knownNote struct {
	number      int
	failure     string // only with staysHere
	unpublished bool   // only with staysHere
	staysHere   bool   // no copy on the broker has it
	disproved   bool   // a call was told "new" and has succeeded, so nothing is missing
}

// maxKnownNotes bounds a noteMemory, whose messages may end in another process.
const maxKnownNotes = 10_000

// noteKey names a message or a record. It includes the type and the origin, because a payment and its refund may share all
// else, and the success of one says nothing about the other.
type noteKey [sha256.Size]byte

// keyOfMessage is the same for all deliveries of a message.
func keyOfMessage(m *broker.Message) noteKey {
	return sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q %x", m.Type, m.Origin.Exchange, m.Origin.Key, m.ID, sha256.Sum256(m.Body)))
}

// keysOfCall also has the call's record, if that is known. With an id from the body, only the record shows that a message
// which its producer has sent again is a true duplicate.
func keysOfCall(m *broker.Message, record string) []noteKey {
	if record == "" {
		return []noteKey{keyOfMessage(m)}
	}
	return []noteKey{keyOfMessage(m), sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", m.Type, m.Origin.Exchange, m.Origin.Key, record))}
}

func (n *noteMemory) get(m *broker.Message) knownNote {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.notes) == 0 { // which saves the hash
		return knownNote{}
	}
	return n.notes[keyOfMessage(m)]
}

func (n *noteMemory) put(m *broker.Message, note knownNote) { n.putAll(keysOfCall(m, ""), note) }

// suspect records that a call has failed, and may have committed its record.
func (n *noteMemory) suspect(m *broker.Message, record string, number int) {
	n.putAll(keysOfCall(m, record), knownNote{number: number})
}

// disprove records that a call has succeeded with a new record, if one with that message or record has failed before.
func (n *noteMemory) disprove(m *broker.Message, record string) {
	if n.has(m, record, func(note knownNote) bool { return note.number > 0 }) {
		n.putAll(keysOfCall(m, record), knownNote{disproved: true})
	}
}

func (n *noteMemory) isDisproved(m *broker.Message, record string) bool {
	return n.has(m, record, func(note knownNote) bool { return note.disproved })
}

func (n *noteMemory) has(m *broker.Message, record string, matches func(knownNote) bool) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.notes) > 0 && slices.ContainsFunc(keysOfCall(m, record), func(key noteKey) bool { return matches(n.notes[key]) })
}

func (n *noteMemory) putAll(keys []noteKey, note knownNote) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.notes == nil {
		n.notes = map[noteKey]knownNote{}
	}
	for other := range n.notes { // in a random order
		if len(n.notes) < maxKnownNotes {
			break
		}
		delete(n.notes, other)
	}
	for _, key := range keys {
		n.notes[key] = note
	}
}
