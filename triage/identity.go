package triage

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/typed"
)

// contentHash is a hash of all that a producer wrote.
type contentHash [sha256.Size]byte

// brokerHeaderPattern matches headers that brokers add in transit.
var brokerHeaderPattern = regexp.MustCompile(`^(x-death|x-first-death-.*|x-last-death-.*|x-delivery-count|x-acquired-count|Nats-.*)$`)

func hashContent(m *broker.Message) contentHash {
	headers := maps.Clone(m.Headers)
	maps.DeleteFunc(headers, func(name string, _ any) bool {
		return broker.FailureField(name) || brokerHeaderPattern.MatchString(name)
	})
	h := sha256.New()
	_ = json.NewEncoder(h).Encode([]any{m.ID, m.Type, typed.Table(headers)}) // a hash never fails
	h.Write(m.Body)
	return contentHash(h.Sum(nil))
}

// sameMessage reports whether an operation may act on a in place of b, which it found in an earlier scan.
// Positions change meanwhile. And ids repeat: a producer may send one event, with one id and one body,
// under several keys or to several tenants.
func sameMessage(a, b *broker.Stored) bool {
	x, y := a.Message, b.Message
	sameAddresses := x.Origin == y.Origin && x.CorrelationID == y.CorrelationID && x.ReplyTo == y.ReplyTo
	samePublication := x.AppID == y.AppID && x.Timestamp.Equal(y.Timestamp)
	return Name(a) == Name(b) && sameAddresses && samePublication && hashContent(x) == hashContent(y)
}

// Counted is the set of messages that were counted before an operation moves them. Other messages may take
// their positions in the queue while a person considers that count.
type Counted map[contentHash]int

// Add adds m to the counted messages.
func (c Counted) Add(m *broker.Stored) { c[countKey(m)]++ }

// take reports whether m was counted, and removes it from the count: a second equal message may have arrived later.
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

// hashesByID tells messages of one capture id apart. Copies of one message have the same content; a producer
// can write the id of somebody else's failure on its own message.
type hashesByID map[string]contentHash

func (c hashesByID) has(m *broker.Stored) bool {
	_, known := c[Name(m)]
	return known
}

func (c hashesByID) same(m *broker.Stored) bool { return c[Name(m)] == hashContent(m.Message) }

func (c hashesByID) add(m *broker.Stored) {
	if !c.has(m) {
		c[Name(m)] = hashContent(m.Message)
	}
}
