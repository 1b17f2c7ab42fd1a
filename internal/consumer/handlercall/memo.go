package handlercall

import (
	"context"
	"sync/atomic"
)

// A Memo holds one note. It is safe for concurrent use. A nil Memo remembers nothing.
type Memo struct{ note atomic.Pointer[any] }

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

// Clear removes the note.
func (m *Memo) Clear() {
	if m.Get() != nil { // a read costs less, and most handlers note nothing
		m.note.Store(nil)
	}
}
