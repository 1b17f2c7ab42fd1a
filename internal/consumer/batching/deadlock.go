package batching

import (
	"errors"
	"sync"
	"time"
)

// PostgreSQL takes a second to find a deadlock. So after one, messages run alone for some time, which grows while they recur.
const (
	minAloneTime = time.Second
	maxAloneTime = time.Minute
	aloneFactor  = 4

	// recurTime is how long batches must work before a deadlock counts as a first one.
	recurTime = 5 * time.Second
)

// IsDeadlock reports whether PostgreSQL has ended a transaction to break a deadlock.
func IsDeadlock(err error) bool { return hasSQLState(err, "40P01") }

// IsAborted reports whether a statement has failed only because an earlier one of its transaction had.
func IsAborted(err error) bool { return hasSQLState(err, "25P02") }

func hasSQLState(err error, want string) bool {
	defer func() { _ = recover() }() // the methods of a handler's error may panic
	state, ok := errors.AsType[interface {
		error
		SQLState() string
	}](err)
	return ok && state.SQLState() == want
}

// Deadlocks decides when messages run alone. The zero value is ready, and safe for concurrent use.
type Deadlocks struct {
	mu    sync.Mutex
	alone time.Duration
	until time.Time
}

// Add records a deadlock of a batch.
func (d *Deadlocks) Add(now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch since := now.Sub(d.until); {
	case since > recurTime:
		d.alone = minAloneTime
	case since >= 0:
		d.alone = min(aloneFactor*d.alone, maxAloneTime)
	}
	d.until = now.Add(d.alone)
}

// Recent reports whether messages should run alone.
func (d *Deadlocks) Recent(now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return now.Before(d.until)
}
