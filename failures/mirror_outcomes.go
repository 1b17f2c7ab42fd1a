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

// mirrorOutcomes collects the consumers' reports on the copies that the plans of a [Mirror] replay. A failure store has
// a queue for such reports, but that queue would outlive the temporary mirror. So the mirror listens as replay --wait
// does, by a [broker.Watcher].
//
// A watcher listens for one value of [broker.HeaderReplayID]. All copies of a plan therefore share that value, and the
// [replayID] that names a single copy goes into [broker.HeaderWatched] instead.
type mirrorOutcomes struct {
	stopFuncs sync.Map // by broker name and shared id: the func() that ends the watch, or nil if that could not begin

	lastErrors sync.Map // by broker name: the error of the last request to watch, which may be nil

	mu      sync.Mutex
	pending []broker.News // reports that are not recorded yet
}

// canWatch reports whether reports may arrive from a broker. Only a missing feature or permission rules that out,
// because any other error may pass.
func (o *mirrorOutcomes) canWatch(b *Broker) bool {
	_, isWatcher := b.unwrapped().(broker.Watcher)
	last, _ := o.lastErrors.Load(b.Name)
	err, _ := last.(error)
	return isWatcher && !errors.Is(err, broker.ErrPermission)
}

// watch asks for the outcome of the copy that the action sends. It begins to watch at a plan's first copy, and sets the
// copy's headers. If the broker does not allow watching, the plan hears of no success, and can only wait for failures.
func (o *mirrorOutcomes) watch(ctx context.Context, b *Broker, a broker.Action, logger *slog.Logger) {
	watcher, can := b.unwrapped().(broker.Watcher)
	if !can {
		return
	}
	copyID, _ := a.Stamp[broker.HeaderReplayID].(string)
	sharedID, _, _ := strings.Cut(copyID, ".") // the plan and its secret, without the message's number
	stop, hasTried := o.stopFuncs.Load([2]string{b.Name, sharedID})
	if !hasTried {
		var err error
		stop, err = watcher.Watch(context.WithoutCancel(ctx), sharedID, o.add)
		o.lastErrors.Store(b.Name, err)
		if err != nil {
			stop = nil
			logger.Warn("the console cannot hear which replayed messages succeed", "error", err)
		}
		o.stopFuncs.Store([2]string{b.Name, sharedID}, stop)
	}
	if stop != nil {
		a.Stamp[broker.HeaderReplayID] = sharedID
		a.Stamp[broker.HeaderWatched] = copyID
	}
}

func (o *mirrorOutcomes) add(n broker.News) {
	o.mu.Lock()
	defer o.mu.Unlock()
	// There is room for as many reports as a plan can have messages. A watcher's callback must not block, so any
	// further report is dropped.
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

// record writes the pending reports to the store, until ctx ends.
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
	for _, stop := range o.stopFuncs.Range {
		if stop, watching := stop.(func()); watching {
			stop()
		}
	}
}

// copyID returns the replay id that names this copy alone, or "" if it has none. The copy of a mirror's plan has it in
// a header of its own: see [mirrorOutcomes].
func (m *parsedMessage) copyID() string {
	if watchedID, _ := m.Message.Headers[broker.HeaderWatched].(string); strings.HasPrefix(watchedID, m.entry.ReplayID+".") {
		return watchedID
	}
	return m.entry.ReplayID
}
