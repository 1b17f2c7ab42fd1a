// Package lifecycle keeps the sessions and the connection of a driver, so that none is added after its Close.
// The zero values are ready, and all methods may be called concurrently.
package lifecycle

import (
	"maps"
	"slices"
	"sync"
)

// Sessions is the set of a driver's open sessions.
type Sessions[S comparable] struct {
	mu     sync.Mutex
	closed bool
	open   map[S]bool
}

// Add reports false after Close.
func (set *Sessions[S]) Add(s S) bool {
	set.mu.Lock()
	defer set.mu.Unlock()
	if set.closed {
		return false
	}
	if set.open == nil {
		set.open = map[S]bool{}
	}
	set.open[s] = true
	return true
}

// Remove forgets a session that has ended.
func (set *Sessions[S]) Remove(s S) {
	set.mu.Lock()
	defer set.mu.Unlock()
	delete(set.open, s)
}

// All returns the sessions in any order.
func (set *Sessions[S]) All() []S {
	set.mu.Lock()
	defer set.mu.Unlock()
	return slices.Collect(maps.Keys(set.open))
}

// Closed reports whether Close was called.
func (set *Sessions[S]) Closed() bool {
	set.mu.Lock()
	defer set.mu.Unlock()
	return set.closed
}

// Close hands the sessions to its first caller, who must end them.
func (set *Sessions[S]) Close() (open []S, first bool) {
	set.mu.Lock()
	defer set.mu.Unlock()
	if set.closed {
		return nil, false
	}
	set.closed = true
	return slices.Collect(maps.Keys(set.open)), true
}
