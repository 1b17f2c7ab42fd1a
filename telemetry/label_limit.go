package telemetry

import "sync"

// otherLabel stands for all names beyond the bound.
const otherLabel = "other"

const (
	maxQueues       = 500
	maxDestinations = 100
	maxConsumers    = 200
	maxReasons      = 50
)

// labelLimiter limits how many distinct names of one kind a process reports. The first ones keep their names, so that a series
// never changes its meaning.
type labelLimiter struct {
	mu    sync.RWMutex
	seen  map[string]bool
	limit int
}

func newLabelLimiter(limit int) *labelLimiter {
	return &labelLimiter{seen: map[string]bool{}, limit: limit}
}

// label returns name, or otherLabel once there are too many.
func (n *labelLimiter) label(name string) string {
	n.mu.RLock()
	known, full := n.seen[name], len(n.seen) >= n.limit
	n.mu.RUnlock()
	switch {
	case known:
		return name
	case full:
		return otherLabel
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.seen) >= n.limit && !n.seen[name] {
		return otherLabel
	}
	n.seen[name] = true
	return name
}
