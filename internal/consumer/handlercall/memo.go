package handlercall

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/broker"
)

// A Memo is the scratch space of one call of a handler, and travels in its context. It has the received message, one
// note for any use, and the deduplication ids of the messages that the handler has published. It is safe for concurrent
// use. A nil Memo remembers nothing.
type Memo struct {
	note      atomic.Pointer[any]
	message   atomic.Pointer[broker.Message] // what Message returns; nil in a batch
	received  atomic.Pointer[broker.Message] // the seed of deduplication ids: message or a stand-in; nil in most batches
	published atomic.Pointer[sync.Map]       // has the deduplication ids in use; nil until the first
	inbox     atomic.Uint32                  // an InboxUse
	record    atomic.Pointer[string]         // see NameRecord
}

type memoKey struct{}

// WithMemo returns a context that carries m.
func WithMemo(ctx context.Context, m *Memo) context.Context {
	return context.WithValue(ctx, memoKey{}, m)
}

// MemoOf returns the memo of a handler's context, or nil for another context.
func MemoOf(ctx context.Context) *Memo {
	m, _ := ctx.Value(memoKey{}).(*Memo)
	return m
}

// Put replaces the note.
func (m *Memo) Put(note any) {
	if m != nil {
		m.note.Store(&note)
	}
}

// Get returns the note, or nil.
func (m *Memo) Get() any {
	if m == nil {
		return nil
	}
	if note := m.note.Load(); note != nil {
		return *note
	}
	return nil
}

// Message returns the message of a call that has only one, or else nil.
func (m *Memo) Message() *broker.Message {
	if m == nil {
		return nil
	}
	return m.message.Load()
}

// Begin empties the memo for a new call. received is nil for a batch.
func (m *Memo) Begin(received *broker.Message) {
	m.message.Store(received)
	m.inbox.Store(0)
	if m.record.Load() != nil {
		m.record.Store(nil)
	}
	if received != nil && received.Headers[broker.HeaderImported] != nil {
		// An operator may import the same message from a file twice. What the handler publishes the second time must
		// not be dropped as a repeat.
		received = uniqueSending()
	}
	m.received.Store(received)
	if m.published.Load() != nil {
		m.published.Store(nil)
	}
	if m.Get() != nil { // a read costs less, and most handlers note nothing
		m.note.Store(nil)
	}
}
