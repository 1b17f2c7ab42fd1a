package triage

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/typed"
)

// A queue is often scanned twice: once to show or count its messages, and again to act on them. Positions change
// meanwhile, and ids are missing or repeat. This file recognises a message by its content instead.

// contentHash is a hash of a message's id, type, body and headers. It leaves out the headers that failures and brokers
// add, so it stays the same while a message moves between queues.
type contentHash [sha256.Size]byte

// brokerHeaderPattern matches headers that brokers add in transit.
var brokerHeaderPattern = regexp.MustCompile(`^(x-death|x-first-death-.*|x-last-death-.*|x-delivery-count|x-acquired-count|Nats-.*)$`)

func hashContent(m *broker.Message) contentHash {
	headers := maps.Clone(m.Headers)
	maps.DeleteFunc(headers, func(name string, _ any) bool {
		return broker.FailureFieldOf(m, name) || brokerHeaderPattern.MatchString(name)
	})
	h := sha256.New()
	_ = json.NewEncoder(h).Encode([]any{m.ID, m.Type, typed.Table(headers)}) // a hash never fails
	h.Write(m.Body)
	return contentHash(h.Sum(nil))
}

// sameMessage reports whether message a is the message b that an earlier scan has found. An equal id
// and body are not enough: a producer may send one event under several keys, or to several tenants.
func sameMessage(a, b *broker.Stored) bool {
	x, y := a.Message, b.Message
	sameAddresses := x.Origin == y.Origin && x.CorrelationID == y.CorrelationID && x.ReplyTo == y.ReplyTo
	samePublication := x.AppID == y.AppID && x.Timestamp.Equal(y.Timestamp)
	return Name(a) == Name(b) && sameAddresses && samePublication && hashContent(x) == hashContent(y)
}

// Counted is the set of messages that a preview has counted. While a person considers that count, other messages may
// take their positions in the queue. With [Bounds].Counted, an operation leaves those alone.
type Counted map[contentHash]int

// Add adds m to the counted messages.
func (c Counted) Add(m *broker.Stored) { c[countKey(m)]++ }

// take reports whether m was counted, and then uses up that entry, so that an equal message which has arrived later is
// not taken too.
func (c Counted) take(m *broker.Stored) bool {
	if c[countKey(m)] == 0 {
		return false
	}
	c[countKey(m)]--
	return true
}

// countKey hashes m without its headers, because a broker may change some of them at each scan.
func countKey(m *broker.Stored) contentHash {
	h := sha256.New()
	fmt.Fprintf(h, "%q", Name(m))
	h.Write(m.Message.Body)
	return contentHash(h.Sum(nil))
}

// hashesByName has the content of the first message of each [Name], to tell a second copy of that message from a
// different one with the same id. A producer can write the id of somebody else's failure on its own message.
type hashesByName map[string]contentHash

func (hashes hashesByName) hasName(m *broker.Stored) bool {
	_, known := hashes[Name(m)]
	return known
}

func (hashes hashesByName) hasSameContent(m *broker.Stored) bool {
	return hashes[Name(m)] == hashContent(m.Message)
}

func (hashes hashesByName) add(m *broker.Stored) {
	if !hashes.hasName(m) {
		hashes[Name(m)] = hashContent(m.Message)
	}
}
