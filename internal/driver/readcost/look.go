package readcost

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"
)

// maxIdle is how long messages stay taken between two scans, as while a person considers a question.
const maxIdle = 5 * time.Minute

// A Look is all the reading of one command. A driver may keep a costly read open in it, so that a preview and its move
// spend one delivery together. A nil Look, and one that has not begun, keep nothing.
type Look struct {
	mu       sync.Mutex
	active   bool
	rereads  bool
	accepted map[string]bool
	outlooks map[string]string // by queue
	open     map[any]*idleRead
	err      error

	expiring sync.WaitGroup
}

// OpenRead has messages that were taken and not given back.
type OpenRead interface {
	Taken() int
	Release() error
}

type idleRead struct {
	OpenRead
	expiry *time.Timer
}

type lookKey struct{}

// WithLook returns a context with a new look.
func WithLook(ctx context.Context) context.Context {
	return context.WithValue(ctx, lookKey{}, new(Look))
}

// LookOf returns nil unless ctx has a look that has begun.
func LookOf(ctx context.Context) *Look {
	l, _ := ctx.Value(lookKey{}).(*Look)
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.active {
		return nil
	}
	return l
}

// Begin begins the look of ctx. rereads says that it may scan a queue more than once. end gives all messages back, and
// returns what people should know about each queue.
func Begin(ctx context.Context, rereads bool) (end func() (outlooks []string, err error)) {
	l, _ := ctx.Value(lookKey{}).(*Look)
	if l == nil || LookOf(ctx) != nil {
		return func() ([]string, error) { return nil, nil }
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.active = true
	l.rereads = rereads
	l.accepted = map[string]bool{}
	l.outlooks = map[string]string{}
	l.open = map[any]*idleRead{}
	l.err = nil
	return l.end
}

func (l *Look) end() (outlooks []string, err error) {
	l.mu.Lock()
	l.active = false
	keys := slices.Collect(maps.Keys(l.open))
	l.mu.Unlock()
	for _, key := range keys {
		l.release(key)
	}
	l.expiring.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, queue := range slices.Sorted(maps.Keys(l.outlooks)) {
		outlooks = append(outlooks, queue+": "+l.outlooks[queue])
	}
	return outlooks, l.err
}

func (l *Look) release(key any) {
	if read := l.Resume(key); read != nil {
		l.Fail(read.Release())
	}
}

// Rereads reports whether a read should stay open.
func (l *Look) Rereads() bool { return l != nil && l.rereads }

// Keep takes over a read, unless it has one for that key.
func (l *Look) Keep(key any, read OpenRead) (kept bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.active || l.open[key] != nil {
		return false
	}
	l.expiring.Add(1)
	l.open[key] = &idleRead{read, time.AfterFunc(maxIdle, func() {
		defer l.expiring.Done()
		l.release(key)
	})}
	return true
}

// Resume hands a read back to its driver, or returns nil.
func (l *Look) Resume(key any) OpenRead {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	read := l.open[key]
	if read == nil {
		return nil
	}
	delete(l.open, key)
	if read.expiry.Stop() {
		l.expiring.Done()
	}
	return read.OpenRead
}

// Taken counts the messages of an open read, which the broker's depth leaves out.
func (l *Look) Taken(key any) int {
	if l == nil {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if read := l.open[key]; read != nil {
		return read.Taken()
	}
	return 0
}

// Accept records a person's consent to the cost of reading a queue.
func (l *Look) Accept(queue string) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.accepted[queue] = true
}

// Accepts reports whether there is such a consent.
func (l *Look) Accepts(queue string) bool {
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.accepted[queue]
}

// Note records the latest outlook of a queue, unless that is empty.
func (l *Look) Note(queue, outlook string) {
	if l == nil || outlook == "" {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.outlooks[queue] = outlook
}

// Fail records an error that should not cost a person the result of the read.
func (l *Look) Fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.err = errors.Join(l.err, err)
}
