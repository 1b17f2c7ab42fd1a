package handlercall

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
)

// operatorHeaders mark a message that a person has sent again.
var operatorHeaders = []string{broker.HeaderReplayID, broker.HeaderReplays, broker.HeaderImported, broker.HeaderEdited, broker.HeaderOutboxRepublished}

// sendingHeaders tell apart the sendings of one message. A retry or a hold changes none of them.
var sendingHeaders = slices.Concat(operatorHeaders, []string{"x-sqs-message-id"})

// ReserveDeduplicationID names a publication by its content and by the message that the handler has received. A broker
// confirms and drops a repeated id, so an equal publication in the same call gets another. The id is empty outside a
// handler.
func (m *Memo) ReserveDeduplicationID(to broker.Target, out *broker.Message) string {
	if m == nil {
		return ""
	}
	received := m.received.Load()
	if received == nil {
		return ""
	}
	digest := publicationDigest(received, to, out)
	inUse := m.idsInUse()
	for n := 0; ; n++ {
		id := fmt.Sprintf("%x-%d", digest, n)
		if _, taken := inUse.LoadOrStore(id, true); !taken {
			return id
		}
	}
}

// ReleaseDeduplicationID is for a publication that has failed. The handler may try it again, and it may have arrived.
func (m *Memo) ReleaseDeduplicationID(id string) {
	if id != "" {
		m.idsInUse().Delete(id)
	}
}

func (m *Memo) idsInUse() *sync.Map {
	for {
		if ids := m.published.Load(); ids != nil {
			return ids
		}
		m.published.CompareAndSwap(nil, new(sync.Map))
	}
}

// publicationDigest leaves out the time and the trace, which each attempt sets anew.
func publicationDigest(received *broker.Message, to broker.Target, out *broker.Message) []byte {
	facts := []string{
		received.Origin.Queue, received.Origin.Key, received.ID, to.Queue, to.Exchange, to.Key,
		out.ID, out.OrderingKey, out.Type, out.AppID, out.CorrelationID, out.ReplyTo, out.ContentType, out.ContentEncoding,
	}
	for _, name := range sendingHeaders {
		facts = append(facts, fmt.Sprint(received.Headers[name]))
	}
	headers := maps.Clone(out.Headers)
	delete(headers, "traceparent")
	delete(headers, "tracestate")
	sum := sha256.New()
	sum.Write(fmt.Appendf(nil, "%q %#v %d ", facts, headers, len(received.Body))) // fmt sorts a map
	sum.Write(received.Body)
	sum.Write(out.Body)
	return sum.Sum(nil)[:16]
}

// JoinBatch adds a message to the call of a batch, whose publications belong to no single message. If an operator has sent
// it, none of them counts as a repeat.
func (m *Memo) JoinBatch(received *broker.Message) {
	if slices.ContainsFunc(operatorHeaders, func(name string) bool { return received.Headers[name] != nil }) {
		m.received.Store(uniqueSending())
	}
}

// uniqueSending stands in for a message whose sendings cannot be told apart. A duplicate is better than a loss.
func uniqueSending() *broker.Message { return &broker.Message{ID: rand.Text()} }
