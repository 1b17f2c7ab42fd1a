package contents

import (
	"context"
	"reflect"
	"runtime"
	"sync"
	"time"
	"weak"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
)

// otherReaderWait is how long a count waits for a read in the same process. Most reads are samples, which end sooner.
const otherReaderWait = time.Second

// Holds reads the holds of one broker. A scan hides the messages that it has fetched from everybody else, so two scans of
// a hold would each miss some. All pages, plans and counts of a process therefore share one Holds, which has a lock for each
// queue. It may be used from several goroutines.
type Holds struct {
	Driver broker.Sifter
	Swept  bool // a running consumer takes its held messages for a moment, as on RabbitMQ

	queues sync.Map // of *holdState, by name
}

// sharedHolds has the Holds of each driver. Its pointers are weak, so that it keeps no driver alive after a reload.
var sharedHolds = struct {
	sync.Mutex
	byDriver map[broker.Sifter]weak.Pointer[Holds]
}{byDriver: map[broker.Sifter]weak.Pointer[Holds]{}}

// HoldsOf returns the same Holds to all callers with the same driver, which must not be wrapped. A program gives its driver
// to the server and to the console apart, so the driver is all that those have in common.
func HoldsOf(driver broker.Sifter) *Holds {
	sweeper, can := driver.(interface{ SweepsHolds() bool })
	h := &Holds{Driver: driver, Swept: can && sweeper.SweepsHolds()}
	if !reflect.ValueOf(driver).Comparable() { // it cannot be the key of a map
		return h
	}
	sharedHolds.Lock()
	defer sharedHolds.Unlock()
	if existing := sharedHolds.byDriver[driver].Value(); existing != nil {
		return existing
	}
	sharedHolds.byDriver[driver] = weak.Make(h)
	runtime.AddCleanup(h, forgetHolds, driver)
	return h
}

func forgetHolds(driver broker.Sifter) {
	sharedHolds.Lock()
	defer sharedHolds.Unlock()
	if sharedHolds.byDriver[driver].Value() == nil { // otherwise a later caller has made another
		delete(sharedHolds.byDriver, driver)
	}
}

// holdState is the lock of one queue, and what this process remembers of it.
type holdState struct {
	lock chan struct{} // has an element while the queue is locked

	mu     sync.Mutex
	memory holdMemory
}

type holdMemory struct {
	isMoving bool // a replay or a resume has the lock
	wasBusy  bool // another client had some of the messages at the last inspection

	count     int // the last one that was made under the lock
	countedAt time.Time
	shrankAt  time.Time // when messages were last known to have left
	sample    holdSample
}

func (h *Holds) state(queue string) *holdState {
	s, known := h.queues.Load(queue)
	if !known {
		s, _ = h.queues.LoadOrStore(queue, &holdState{lock: make(chan struct{}, 1)})
	}
	return s.(*holdState)
}

func (h *Holds) recall(queue string) holdMemory {
	s := h.state(queue)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.memory
}

func (h *Holds) remember(queue string, change func(*holdMemory)) {
	s := h.state(queue)
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.memory)
}

// Lock waits until nobody else in this process scans a hold or a delay queue. It fails only if ctx ends.
func (h *Holds) Lock(ctx context.Context, queue string) (unlock func(), err error) {
	select {
	case h.state(queue).lock <- struct{}{}:
		return func() { <-h.state(queue).lock }, nil // it refers to h, so that no other Holds replaces h meanwhile
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// LockToMove is [Holds.Lock] for a replay or a resume. Those may take minutes, so no count waits for them.
func (h *Holds) LockToMove(ctx context.Context, queue string) (unlock func(), err error) {
	release, err := h.Lock(ctx, queue)
	if err != nil {
		return nil, err
	}
	h.remember(queue, func(m *holdMemory) { m.isMoving = true })
	return func() {
		h.remember(queue, func(m *holdMemory) {
			m.isMoving = false
			m.shrankAt = time.Now()
			m.countedAt = time.Time{}
		})
		release()
	}, nil
}

// TryLock is [Holds.Lock] for a caller on which an alarm depends. It waits briefly for a read, and not at all for a move.
func (h *Holds) TryLock(ctx context.Context, queue string) (unlock func(), locked bool) {
	if h.recall(queue).isMoving {
		return nil, false
	}
	ctx, cancel := context.WithTimeout(ctx, otherReaderWait)
	defer cancel()
	unlock, err := h.Lock(ctx, queue)
	return unlock, err == nil
}

// LastExample returns a message of the last sample of a hold, or nil. It is for a caller that could not get the lock.
func (h *Holds) LastExample(queue string) *broker.Stored {
	return h.recall(queue).sample.unlessTooOld().example
}

// ForgetSamples makes the next count read each hold again, as after another process has replayed its messages.
func (h *Holds) ForgetSamples() {
	for queue := range h.queues.Range {
		h.remember(queue.(string), func(m *holdMemory) { m.sample = holdSample{} })
	}
}

func (m *holdMemory) noteCount(n int) {
	if n < m.count {
		m.shrankAt = time.Now()
	}
	m.count = n
	m.countedAt = time.Now()
}

// hasShrunkSince reports whether RabbitMQ's statistics, which were fetched at that time, may include messages that have
// left. A replay has its messages unacknowledged for a moment, and old statistics would bring those back into the count.
func (m holdMemory) hasShrunkSince(fetchedAt time.Time) bool {
	return !fetchedAt.IsZero() && fetchedAt.Before(m.shrankAt.Add(readcost.StatisticsLag))
}
