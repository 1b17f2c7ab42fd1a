// Package drainbudget bounds the bytes that all drains of a process have in memory.
//
// Nobody waits for the budget. A drain that gets no room still takes [MinMessages] at a time, so a flood stops no other
// queue.
package drainbudget

import (
	"context"
	"sync"
)

// MinMessages is how many messages a drain may have, whatever the budget says.
const MinMessages = 4

// Budget is a number of bytes that drains share. It is safe for concurrent use.
type Budget struct {
	limit int

	mu      sync.Mutex
	used    int
	holders int // the shares that have bytes
}

// New returns a budget of limit bytes.
func New(limit int) *Budget { return &Budget{limit: limit} }

type contextKey struct{}

// With returns a context whose drains share b.
func With(ctx context.Context, b *Budget) context.Context {
	return context.WithValue(ctx, contextKey{}, b)
}

// Share is the part of a budget that one drain has. It is safe for concurrent use. A nil Share has no bound.
type Share struct {
	budget *Budget
	held   int
	closed bool
}

// Join returns an empty share of the budget in ctx, or nil if there is none.
func Join(ctx context.Context) *Share {
	if b, found := ctx.Value(contextKey{}).(*Budget); found {
		return &Share{budget: b}
	}
	return nil
}

// Room returns how many of want bytes the drain may plan to have: an equal part at most, and none that others have.
func (s *Share) Room(want int) int {
	if s == nil {
		return want
	}
	s.budget.mu.Lock()
	defer s.budget.mu.Unlock()
	return s.room(want)
}

func (s *Share) room(want int) int {
	b := s.budget
	holders := b.holders
	if s.held == 0 {
		holders++
	}
	return max(min(want, b.limit/holders, b.limit-b.used+s.held), 0)
}

// Reserve replaces what the share has by [Share.Room], and returns that. It is for a drain that asks for its messages.
func (s *Share) Reserve(want int) int {
	if s == nil {
		return want
	}
	s.budget.mu.Lock()
	defer s.budget.mu.Unlock()
	room := s.room(want)
	s.set(room)
	return room
}

// Add counts n more bytes, or fewer if n is negative, and reports whether the budget still holds.
func (s *Share) Add(n int) bool {
	if s == nil {
		return true
	}
	s.budget.mu.Lock()
	defer s.budget.mu.Unlock()
	s.set(s.held + n)
	return s.budget.used <= s.budget.limit
}

// Close gives all bytes back. Later calls count nothing.
func (s *Share) Close() {
	if s == nil {
		return
	}
	s.budget.mu.Lock()
	defer s.budget.mu.Unlock()
	s.set(0)
	s.closed = true
}

func (s *Share) set(held int) {
	if s.closed {
		return
	}
	b := s.budget
	b.used += held - s.held
	b.holders += min(held, 1) - min(s.held, 1)
	s.held = held
}
