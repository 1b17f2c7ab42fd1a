package failures

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// mirrorOutcomes hears from consumers as replay --wait does, because a receipt queue would outlive the mirror. All
// copies of a plan then share a replay id, and have their own in [broker.HeaderWatched].
type mirrorOutcomes struct {
	stops sync.Map // by broker and shared id; nil where the broker has refused

	lastAnswers sync.Map // by broker: the error of the last request to watch, which may be nil

	mu      sync.Mutex
	pending []broker.News
}

// canWatch is true unless it is known that no outcome can arrive. A failure that may pass proves nothing.
func (o *mirrorOutcomes) canWatch(b *Broker) bool {
	_, isWatcher := b.unwrapped().(broker.Watcher)
	answer, _ := o.lastAnswers.Load(b.Name)
	err, _ := answer.(error)
	return isWatcher && !errors.Is(err, broker.ErrPermission)
}

// watch asks for the outcome of the copy that a describes. If the broker does not allow that, its trial goes by silence.
func (o *mirrorOutcomes) watch(ctx context.Context, b *Broker, a broker.Action, logger *slog.Logger) {
	watcher, can := b.unwrapped().(broker.Watcher)
	if !can {
		return
	}
	own, _ := a.Stamp[broker.HeaderReplayID].(string)
	shared, _, _ := strings.Cut(own, ".")
	stop, asked := o.stops.Load([2]string{b.Name, shared})
	if !asked {
		var err error
		stop, err = watcher.Watch(context.WithoutCancel(ctx), shared, o.add)
		o.lastAnswers.Store(b.Name, err)
		if err != nil {
			stop = nil
			logger.Warn("the console cannot hear which replayed messages succeed", "error", err)
		}
		o.stops.Store([2]string{b.Name, shared}, stop)
	}
	if stop != nil {
		a.Stamp[broker.HeaderReplayID] = shared
		a.Stamp[broker.HeaderWatched] = own
	}
}

func (o *mirrorOutcomes) add(n broker.News) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.pending) < MaxPlan {
		o.pending = append(o.pending, n)
	}
}

func (o *mirrorOutcomes) nextBatch() []broker.News {
	o.mu.Lock()
	defer o.mu.Unlock()
	batch := o.pending[:min(len(o.pending), batchLimits.Messages)]
	o.pending = o.pending[len(batch):]
	return batch
}

// record runs until ctx ends.
func (o *mirrorOutcomes) record(ctx context.Context, m *Mirror) {
	tracker := &outcomeTracker{store: m.store}
	for ctx.Err() == nil {
		batch := o.nextBatch()
		if len(batch) == 0 {
			wait.Sleep(ctx, pollInterval)
			continue
		}
		// It only fails when ctx ends.
		_ = m.server.tasks.RetryUntilDone(ctx, task{name: "recording outcomes"}, func() error { return tracker.recordReceipts(ctx, batch) })
	}
}

func (o *mirrorOutcomes) close() {
	for _, stop := range o.stops.Range {
		if stop, watching := stop.(func()); watching {
			stop()
		}
	}
}

// copyID returns the replay id that names this copy alone.
func (r *parsedMessage) copyID() string {
	if own, _ := r.Message.Headers[broker.HeaderWatched].(string); strings.HasPrefix(own, r.entry.ReplayID+".") {
		return own
	}
	return r.entry.ReplayID
}
