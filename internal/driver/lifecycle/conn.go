package lifecycle

import "sync"

// Conn holds the connection that a driver's sessions share.
type Conn[C any] struct {
	mu     sync.Mutex
	closed bool
	last   *C
}

// Live returns the connection if it is alive. If it returns nil and false, the caller dials.
func (h *Conn[C]) Live(alive func(*C) bool) (c *C, closed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed || h.last == nil || !alive(h.last) {
		return nil, h.closed
	}
	return h.last, false
}

// Last returns the latest connection, even a lost one. It is nil before the first.
func (h *Conn[C]) Last() *C {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.last
}

// Set keeps a new connection. After Close it reports false, and the caller must close c.
func (h *Conn[C]) Set(c *C) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.closed {
		h.last = c
	}
	return !h.closed
}

// Close returns the latest connection, or nil, for the caller to close.
func (h *Conn[C]) Close() *C {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closed = true
	return h.last
}
