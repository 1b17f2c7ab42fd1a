package optional

import (
	"context"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
)

// FailureSearcher is a driver that must list the whole broker to find the failure queues of one source. Asking it about
// each source in turn would take work that grows with the square of their number.
type FailureSearcher interface {
	// NewFailureSearch returns a finder that fetches those lists once, so make a new one to see changes. It may be
	// used from several goroutines.
	NewFailureSearch() broker.FailureQueueFinder
}

// Lookup keeps the first answer to a request, for the length of one search. It keeps no error, since that may come from
// one caller's context. The zero value is ready, and may be used from several goroutines.
type Lookup[T any] struct {
	mu     sync.Mutex
	answer *T
}

// Get returns the answer, and calls ask if there is none yet.
func (l *Lookup[T]) Get(ctx context.Context, ask func(context.Context) (T, error)) (T, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.answer != nil {
		return *l.answer, nil
	}
	answer, err := ask(ctx)
	if err == nil {
		l.answer = &answer
	}
	return answer, err
}
