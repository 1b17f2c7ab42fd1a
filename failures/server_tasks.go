package failures

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/sqldb"
)

const maxRetryDelay = 5 * time.Second

func taskRetryDelay(try int) time.Duration { return wait.Backoff(try, pollInterval, maxRetryDelay) }

// task identifies a background task. It has a broker if it depends on that, and a queue if it depends on that too.
type task struct {
	name, broker, queue string
	ownDatabase         bool // it asks a database other than the store's
}

// periodicTasks runs the background tasks of a server, and tracks which of them fail.
type periodicTasks struct {
	logger *slog.Logger

	mu      sync.Mutex
	failing map[task]error
}

// repeat runs a task at least once, and until ctx ends.
func (pt *periodicTasks) repeat(ctx context.Context, t task, every time.Duration, do func(context.Context) error) {
	for try := 0; ; {
		err := do(ctx)
		if ctx.Err() != nil {
			return
		}
		if pt.errorOf(t) == nil {
			try = 0
		}
		delay := every
		pt.recordResult(t, err)
		if err != nil {
			delay = taskRetryDelay(try)
			try++
		}
		if !wait.Sleep(ctx, delay) {
			return
		}
	}
}

// retryUntilDone tries until it works or ctx ends.
func (pt *periodicTasks) retryUntilDone(ctx context.Context, t task, do func() error) error {
	for try := 0; ; try++ {
		err := do()
		if ctx.Err() == nil {
			pt.recordResult(t, err)
		}
		if err == nil || !wait.Sleep(ctx, taskRetryDelay(try)) {
			return err
		}
	}
}

// recordResult logs only changes, so that an outage takes two lines.
func (pt *periodicTasks) recordResult(t task, err error) {
	pt.mu.Lock()
	defer pt.mu.Unlock()
	failed := pt.failing[t] != nil && !errors.Is(pt.failing[t], errStarting)
	if err == nil {
		delete(pt.failing, t)
		if failed {
			pt.logger.Info("working again", "at", t.name)
		}
		return
	}
	pt.failing[t] = err
	if !failed {
		pt.logger.Error("failing", "at", t.name, "error", err)
	}
}

func (pt *periodicTasks) errorOf(t task) error {
	pt.mu.Lock()
	defer pt.mu.Unlock()
	return pt.failing[t]
}

func (pt *periodicTasks) forget(t task) {
	pt.mu.Lock()
	defer pt.mu.Unlock()
	delete(pt.failing, t)
}

func (pt *periodicTasks) currentErrors() (all []TaskError) {
	pt.mu.Lock()
	defer pt.mu.Unlock()
	for t, err := range pt.failing {
		failed := TaskError{Err: fmt.Errorf("%s: %w", t.name, err)}
		if !ofDatabase(err) || t.ownDatabase {
			failed.Broker = t.broker
			failed.Queue = t.queue
		}
		all = append(all, failed)
	}
	slices.SortFunc(all, func(a, b TaskError) int { return strings.Compare(a.Err.Error(), b.Err.Error()) })
	return all
}

func ofDatabase(err error) bool { return sqldb.HasClass(err) || errors.Is(err, ErrNoStore) }
