package failures

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/wait"
)

const maxRetryDelay = 5 * time.Second

// periodicTasks runs the background tasks of a server, and tracks which of them fail.
type periodicTasks struct {
	logger *slog.Logger

	mu      sync.Mutex
	failing map[string]error
}

// repeat runs a task at least once, and until ctx ends.
func (pt *periodicTasks) repeat(ctx context.Context, name string, every time.Duration, do func(context.Context) error) {
	for pause := pollInterval; ; {
		err := do(ctx)
		if ctx.Err() != nil {
			return
		}
		if pt.errorOf(name) == nil {
			pause = pollInterval
		}
		delay := every
		if pt.recordResult(name, err); err != nil {
			delay, pause = pause, min(2*pause, maxRetryDelay)
		}
		if !wait.Sleep(ctx, delay) {
			return
		}
	}
}

// retryUntilDone tries until it works or ctx ends.
func (pt *periodicTasks) retryUntilDone(ctx context.Context, name string, do func() error) error {
	for pause := pollInterval; ; pause = min(2*pause, maxRetryDelay) {
		err := do()
		if ctx.Err() == nil {
			pt.recordResult(name, err)
		}
		if err == nil || !wait.Sleep(ctx, pause) {
			return err
		}
	}
}

// recordResult logs only changes, so that an outage takes two lines.
func (pt *periodicTasks) recordResult(name string, err error) {
	pt.mu.Lock()
	defer pt.mu.Unlock()
	failed := pt.failing[name] != nil && !errors.Is(pt.failing[name], errStarting)
	if err == nil {
		if delete(pt.failing, name); failed {
			pt.logger.Info("working again", "at", name)
		}
		return
	}
	if pt.failing[name] = err; !failed {
		pt.logger.Error("failing", "at", name, "error", err)
	}
}

func (pt *periodicTasks) errorOf(name string) error {
	pt.mu.Lock()
	defer pt.mu.Unlock()
	return pt.failing[name]
}

func (pt *periodicTasks) currentErrors() (all error) {
	pt.mu.Lock()
	defer pt.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(pt.failing)) {
		all = errors.Join(all, fmt.Errorf("%s: %w", name, pt.failing[name]))
	}
	return all
}
