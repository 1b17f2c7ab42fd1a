package kafka

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
)

// sessionSet has the sessions of a Broker. The zero value is empty.
type sessionSet struct {
	mu     sync.Mutex
	closed bool
	all    map[*session]string // with the instance id of a static member
}

// add reports false after close.
func (set *sessionSet) add(s *session) bool {
	set.mu.Lock()
	defer set.mu.Unlock()
	if set.all == nil {
		set.all = map[*session]string{}
	}
	if !set.closed {
		set.all[s] = ""
	}
	return !set.closed
}

func (set *sessionSet) remove(s *session) {
	set.mu.Lock()
	defer set.mu.Unlock()
	delete(set.all, s)
}

// instanceID returns an id that is the same after a restart, and that no other member of the group has in this process.
// Members with one id would expel each other.
func (set *sessionSet) instanceID(s *session, process string) string {
	set.mu.Lock()
	defer set.mu.Unlock()
	taken := map[string]bool{}
	for other, id := range set.all {
		if other.sub.Queue == s.sub.Queue && other.ctx.Err() == nil {
			taken[id] = true
		}
	}
	for n := 1; ; n++ {
		if id := (names{process}).build(strconv.Itoa(n), s.topology.canonical().topic); !taken[id] {
			set.all[s] = id
			return id
		}
	}
}

// close ends all sessions, and gives them [broker.Parting] for their last commits.
func (set *sessionSet) close() {
	set.mu.Lock()
	set.closed = true
	sessions := slices.Collect(maps.Keys(set.all))
	set.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), broker.Parting)
	defer cancel()
	for _, s := range sessions {
		s.end(errClosed)
	}
	for _, s := range sessions {
		s.awaitFinished(ctx)
	}
}
