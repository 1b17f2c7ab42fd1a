package triage

import (
	"crypto/sha256"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
)

// Copies recognises one failed message in several queues of a broker, as when a dead-letter exchange has routed it to
// all of them. It maps each message to the queue in which it was seen first. Equal messages in one queue are not
// copies: a producer may have sent both.
type Copies map[contentHash]string

// Add remembers m. If m is a copy, it returns the other queue, in which the failure was seen first.
func (c Copies) Add(m *broker.Stored) (firstQueue string) {
	id := CopyID(m)
	if id == "" {
		return ""
	}
	key := contentHash([]byte(id)) // a conversion: id has the bytes of a hash
	if c[key] == "" {
		c[key] = m.Queue
	}
	if c[key] == m.Queue {
		return ""
	}
	return c[key]
}

// CopyID returns an opaque value that the [Copies] of m share, or "" if m can have none. Do not store it.
func CopyID(m *broker.Stored) string {
	if parkedByHoldfast(m) { // Holdfast parks a message in one queue
		return ""
	}
	// Equal content alone is no proof of a copy. The message must also have an id, or a record of its failure.
	isIdentifiable := m.DeadLettered != "" || Name(m) != "" || libraryRecord(m).Library != ""
	if !isIdentifiable {
		return ""
	}
	from := recordedOrigin(m)
	texts := []string{
		Name(m), from.Queue, from.Exchange, from.Key, claimOf(m).Queue, libraryRecord(m).Error, ReplayID(m),
		m.Message.CorrelationID, m.Message.ReplyTo,
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%x %q %d %d %v",
		hashContent(m.Message), texts, FailedAt(m).UnixNano(), m.Message.Timestamp.Unix(), Deaths(m)))
	return string(sum[:])
}
