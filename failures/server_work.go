package failures

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// A server reads the store's counters at these intervals: while it has nothing to do, and while it groups messages.
	idlePollInterval     = 500 * time.Millisecond
	groupingPollInterval = 50 * time.Millisecond

	// maxPlansAge is how long a server trusts its knowledge of plans while none is saved. Some of it depends on the time.
	maxPlansAge = time.Minute
)

// pendingWork says which tasks of a server have something to do.
type pendingWork struct {
	grouped   int64 // as counterGrouped
	ungrouped bool

	holdRequests bool // somebody waits for a server to read a hold
	pendingPlans
}

type pendingPlans struct {
	open     bool
	targeted map[string]bool // the brokers to which open plans send
	silent   bool            // a finished replay awaits silence
	awaited  bool            // a copy is on its way
	noNews   bool            // a copy has had no outcome for long
}

// workWatcher asks the database on behalf of all tasks, so that an idle server costs the same with any number of
// brokers.
type workWatcher struct {
	db   database
	wake chan struct{}

	// Only poll uses these.
	counters map[string]int64
	plansAt  time.Time

	mu      sync.Mutex
	latest  pendingWork
	changed chan struct{} // closed when latest is replaced
}

func newWorkWatcher(db database) *workWatcher {
	return &workWatcher{db: db, wake: make(chan struct{}, 1), changed: make(chan struct{})}
}

func (w *workWatcher) current() (pendingWork, <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.latest, w.changed
}

// await returns when due is true, or ctx ends.
func (w *workWatcher) await(ctx context.Context, due func(pendingWork) bool) {
	for ctx.Err() == nil {
		work, changed := w.current()
		if due(work) {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// pollNow ends the pause before the next poll.
func (w *workWatcher) pollNow() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// pollAndPause is the watcher's task.
func (w *workWatcher) pollAndPause(ctx context.Context) error {
	if err := w.poll(ctx); err != nil {
		return err
	}
	pause := idlePollInterval
	if work, _ := w.current(); work.ungrouped {
		pause = groupingPollInterval
	}
	select {
	case <-time.After(pause):
	case <-w.wake:
	case <-ctx.Done():
	}
	return nil
}

func (w *workWatcher) poll(ctx context.Context) error {
	const operation = "looking for work"
	work, _ := w.current()
	var counters map[string]int64
	err := w.db.ReadCounters(ctx, operation, w.db.scoped(func(t *tx) error {
		counters = maps.Clone(t.Counters)
		work.grouped = counters[counterGrouped]
		work.ungrouped = work.grouped < counters[counterArrived] || t.rereading() || t.indexedByOlderRelease()
		return nil
	}))
	if err != nil {
		return err
	}
	if counters[counterPlanSaves] != w.counters[counterPlanSaves] || time.Since(w.plansAt) > maxPlansAge {
		err := w.db.read(ctx, operation, func(t *tx) error {
			work.pendingPlans = loadPendingPlans(t)
			return nil
		})
		if err != nil {
			return err
		}
		w.plansAt = time.Now()
	}
	if work.holdRequests || counters[counterHoldRequests] != w.counters[counterHoldRequests] {
		err := w.db.read(ctx, operation, func(t *tx) error {
			work.holdRequests = len(queryMemos(t, memoHoldRequest, `LIMIT 1`)) > 0
			return nil
		})
		if err != nil {
			return err
		}
	}
	w.counters = counters
	w.mu.Lock()
	defer w.mu.Unlock()
	close(w.changed)
	w.latest = work
	w.changed = make(chan struct{})
	return nil
}

func loadPendingPlans(t *tx) pendingPlans {
	states := loadCounts(t).States
	pending := pendingPlans{targeted: map[string]bool{}, awaited: states[Sent]+states[Retrying] > 0, noNews: states[NoNews] > 0}
	for _, p := range openPlans(t) {
		pending.open = true
		for _, target := range p.Targets {
			pending.targeted[target.Broker] = true
		}
	}
	pending.silent = slices.ContainsFunc(latestPlans(t), func(p *planRecord) bool { return p.trial().awaitsSilence(t.Now) })
	return pending
}
