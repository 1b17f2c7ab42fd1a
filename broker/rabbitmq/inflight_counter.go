package rabbitmq

import (
	"sync"
	"sync/atomic"
)

// inflightCounter counts operations in flight, and signals when there are none.
type inflightCounter struct {
	n atomic.Int64

	mu   sync.Mutex
	idle chan struct{}
}

func (t *inflightCounter) add() { t.n.Add(1) }

func (t *inflightCounter) done() {
	if t.n.Add(-1) == 0 {
		t.signal()
	}
}

func (t *inflightCounter) signal() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.idle != nil && t.n.Load() == 0 { // another operation may have begun since
		close(t.idle)
		t.idle = nil
	}
}

// wait returns a channel that is closed when nothing is under way.
func (t *inflightCounter) wait() <-chan struct{} {
	t.mu.Lock()
	if t.idle == nil {
		t.idle = make(chan struct{})
	}
	idle := t.idle
	t.mu.Unlock()
	if t.n.Load() == 0 {
		t.signal()
	}
	return idle
}
