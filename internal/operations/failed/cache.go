package failed

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
)

// To learn the errors of held messages, a server reads the hold queues. That is slow, and hides the messages from their
// consumer meanwhile. So a console's reads run in the background, and their results are cached.

const (
	// ReadLifetime is how long the result of reading messages on a broker is reused. Otherwise an open page would read
	// them at each update.
	ReadLifetime = time.Minute

	// ShortReadLifetime is for a result that is incomplete.
	ShortReadLifetime = 5 * time.Second

	// Even if the holds have changed, the next read waits pauseFactor times as long as the last one took.
	pauseFactor = 5

	// maxStandInAge is how long a result may be shown in place of a slow read. It is longer than the pause between two
	// reads for an open page.
	maxStandInAge = 5 * time.Minute
)

// ReadHolds has a server read the holds, and waits for that until ctx ends.
func ReadHolds(ctx context.Context, messages failures.Messages, f failures.Filter) Read {
	list, err := messages.Held(ctx, f)
	switch {
	case err == nil, errors.Is(err, failures.ErrOutside): // the role may not use the filter, which the error says
	case ctx.Err() != nil:
		err = ErrStillReading
	default: // a database's error may name what the person must not see
		err = errors.New("the request to serve has failed")
	}
	return Read{HeldList: list, At: time.Now(), Err: err}
}

// Cache keeps an open page from causing a read of the holds at each of its updates. K tells apart all that a read
// depends on: the user, the filter, and the rules for hidden values. The zero value is ready for use.
type Cache[K comparable] struct {
	mu    sync.Mutex
	tasks map[K]*task
}

// Get waits for the result of read until ctx ends. It then returns the previous result, or [ErrStillReading]. The read
// goes on, and a later call gets it. failedInHolds is how many failed messages the holds have by serve's counts.
func (c *Cache[K]) Get(ctx context.Context, key K, failedInHolds int64, read func(context.Context) Read) Read {
	t := c.lastOrNew(key, failedInHolds, read)
	select {
	case <-t.done:
		return t.result
	case <-ctx.Done():
		return t.previous
	}
}

func (c *Cache[K]) lastOrNew(key K, failedInHolds int64, read func(context.Context) Read) *task {
	c.mu.Lock()
	defer c.mu.Unlock()
	last := c.tasks[key] // taken before the cleanup, because an expired result may still be shown during the next read
	maps.DeleteFunc(c.tasks, func(_ K, t *task) bool { return t.hasExpired() })
	if last != nil && !last.hasExpired() && last.canBeReused(failedInHolds) {
		return last
	}
	if c.tasks == nil {
		c.tasks = map[K]*task{}
	}
	t := &task{done: make(chan struct{}), failedInHolds: failedInHolds, previous: Read{Err: ErrStillReading}}
	if last != nil && last.canStandIn(failedInHolds) {
		t.previous = last.result
	}
	c.tasks[key] = t
	go func() {
		defer close(t.done)
		began := time.Now()
		// A read has its own timeout. It must not get a request's context: that may pin one snapshot of the database,
		// in which the server's answer would never appear.
		t.result = read(context.Background())
		t.took = time.Since(began)
	}()
	return t
}

// Forget drops all reads. Call it after a replay or a resume, which may change the messages of a hold and leave their
// number as it was.
func (c *Cache[K]) Forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.tasks)
}

// task is a read that may still be running. result and took may be used only after done is closed.
type task struct {
	failedInHolds int64 // by serve's counts, when it began
	previous      Read  // is shown while this read is slow, so that a page's groups do not come and go
	done          chan struct{}

	result Read
	took   time.Duration
}

func (t *task) hasEnded() bool {
	select {
	case <-t.done:
		return true
	default:
		return false
	}
}

// hasExpired reports whether the result is too old to be reused. An incomplete one expires sooner.
func (t *task) hasExpired() bool {
	if !t.hasEnded() {
		return false
	}
	age := time.Since(t.result.At)
	isComplete := t.result.Err == nil && !t.result.Missed() && len(t.result.Read) > 0
	return age > ReadLifetime || (!isComplete && age > ShortReadLifetime)
}

// canBeReused reports whether the task makes a new read needless, now that the holds have failedInHolds. It does if it
// is running, if the count has not changed, or if the pause of [pauseFactor] is not over.
func (t *task) canBeReused(failedInHolds int64) bool {
	return !t.hasEnded() || t.failedInHolds == failedInHolds || time.Since(t.result.At) < pauseFactor*t.took
}

// canStandIn reports whether the result of a task that has ended may be shown while the next one runs. An expired
// result may still be shown for a while, unless the holds have shrunk since.
func (t *task) canStandIn(failedInHolds int64) bool {
	isStillPlausible := t.failedInHolds <= failedInHolds && time.Since(t.result.At) < maxStandInAge
	return !t.hasExpired() || isStillPlausible
}
