package failures

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// A server reads the store's counters every idlePollInterval, and more often while it has messages to group.
	idlePollInterval     = 500 * time.Millisecond
	groupingPollInterval = 50 * time.Millisecond

	// maxPlansAge is how often a server reads the plans even if none has changed, because some of [pendingPlans]
	// depends on the time.
	maxPlansAge = time.Minute
)

// pendingWork says which tasks of a server have something to do.
type pendingWork struct {
	grouped   int64 // the number up to which messages are grouped
	ungrouped bool  // there are messages to group, or to index again

	holdRequests bool // somebody waits for a server to read held messages on a broker: see hold_request.go
	pendingPlans
}

// pendingPlans is the part of [pendingWork] that comes from plans.
type pendingPlans struct {
	hasOpenPlans    bool            // some plan may still send something
	targetedBrokers map[string]bool // the brokers to which open plans send
	awaitsSilence   bool            // a finished replay will get no reports, and is watched for new failures instead
	awaitsOutcomes  bool            // a replayed message waits for its outcome
	noNews          bool            // a replayed message has the state [NoNews]
}

// workWatcher polls the database on behalf of a server's tasks, and wakes those that have work. A task that waits for
// it makes no queries meanwhile, which matters because several tasks exist once for each broker.
type workWatcher struct {
	db   database
	wake chan struct{} // see pollNow

	// Only poll uses these.
	counters    map[string]int64 // as of the last poll
	plansReadAt time.Time        // when it has last read the plans

	mu      sync.Mutex
	latest  pendingWork
	changed chan struct{} // closed when latest is replaced
}

func newWorkWatcher(db database) *workWatcher {
	return &workWatcher{db: db, wake: make(chan struct{}, 1), changed: make(chan struct{})}
}

// current returns the result of the last poll, and a channel that is closed after the next one.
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

// pollAndPause is one run of the watcher's task. It pauses by itself, so that pollNow can end the pause.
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

// poll reads the store's counters, and makes a further query only if they or the time suggest a change.
func (w *workWatcher) poll(ctx context.Context) error {
	const operation = "looking for work"
	work, _ := w.current()
	var counters map[string]int64
	err := w.db.ReadCounters(ctx, operation, w.db.scoped(func(t *tx) error {
		counters = maps.Clone(t.Counters)
		work.grouped = counters[counterGrouped]
		work.ungrouped = work.grouped < counters[counterArrived] || t.rereading()
		return nil
	}))
	if err != nil {
		return err
	}
	hasChanged := func(counter string) bool { return counters[counter] != w.counters[counter] }
	if hasChanged(counterPlanSaves) || time.Since(w.plansReadAt) > maxPlansAge {
		err := w.db.read(ctx, operation, func(t *tx) error {
			work.pendingPlans = loadPendingPlans(t)
			return nil
		})
		if err != nil {
			return err
		}
		w.plansReadAt = time.Now()
	}
	if work.holdRequests || hasChanged(counterHoldRequests) { // a request may have ended, or a new one has come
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
	pending := pendingPlans{targetedBrokers: map[string]bool{}, awaitsOutcomes: states[Sent]+states[Retrying] > 0, noNews: states[NoNews] > 0}
	for _, p := range openPlans(t) {
		pending.hasOpenPlans = true
		for _, target := range p.Targets {
			pending.targetedBrokers[target.Broker] = true
		}
	}
	pending.awaitsSilence = slices.ContainsFunc(latestPlans(t), func(p *planRecord) bool { return p.trial().awaitsSilence(t.Now) })
	return pending
}
