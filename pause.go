package holdfast

import (
	"sync"
	"time"
)

// pauseState is the state of [Consumer.Pause]. It lasts across sessions.
type pauseState struct {
	mu      sync.Mutex
	since   time.Time
	resumed chan struct{} // closed at its end; nil while there is none
}

// begin starts a pause. It returns false if there already is one.
func (p *pauseState) begin() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.resumed != nil {
		return false
	}
	p.since, p.resumed = time.Now(), make(chan struct{})
	return true
}

// end ends the pause. It returns false if there was none.
func (p *pauseState) end() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.resumed == nil {
		return false
	}
	close(p.resumed)
	p.since, p.resumed = time.Time{}, nil
	return true
}

// active returns a channel that is closed when the pause ends, or nil while there is none.
func (p *pauseState) active() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.resumed
}

func (p *pauseState) state() (since time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.since
}
