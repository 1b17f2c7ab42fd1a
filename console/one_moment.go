package console

import (
	"maps"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
)

// A page about queues has numbers from the plans, from the store, from serve's last poll and from cached reads of the
// holds. A plan changes them all, but each would show that at another time, as in "33 messages failed" above "Replay
// all 23". This file makes them agree. Start with [route.atOneMoment].

// planResult is what a plan has done, as far as that calls for new counts. It ignores the single messages of a plan
// that runs, and their single outcomes, since each new count polls the brokers.
type planResult struct {
	stage           failures.Stage
	changedAt       int64 // in Unix microseconds
	undone          int64
	awaitsConsumers bool
}

func isRecentChange(changedAt time.Time) bool { return time.Since(changedAt) < showResultFor }

// resultsOf returns the results of the plans that have lately moved messages and do not run now, by their ids.
func resultsOf(plans []failures.Plan) map[int64]planResult {
	results := map[int64]planResult{}
	for i := range plans {
		if p := &plans[i]; !p.Stage.Active() && p.ToGo() < p.Total && isRecentChange(p.ChangedAt) {
			results[p.ID] = planResult{p.Stage, p.ChangedAt.UnixMicro(), p.Fates[failures.Waiting], p.Awaited() > 0}
		}
	}
	return results
}

// countedResults are the results of plans after which the queues have been counted.
type countedResults struct {
	mu     sync.Mutex // held during a count, so that other requests wait for it too
	byPlan map[int64]planResult
}

// countAfter has the queues and their holds counted anew, unless that has happened since the plans got these results.
func (rc *requestContext) countAfter(results map[int64]planResult) {
	counted := &rc.counted
	counted.mu.Lock()
	defer counted.mu.Unlock()
	isNew := false
	for id, result := range results {
		isNew = isNew || counted.byPlan[id] != result
	}
	if !isNew {
		return
	}
	rc.pollAfterMove()
	rc.heldReads.Forget()
	if counted.byPlan == nil {
		counted.byPlan = map[int64]planResult{}
	}
	maps.DeleteFunc(counted.byPlan, func(_ int64, r planResult) bool { return !isRecentChange(time.UnixMicro(r.changedAt)) })
	maps.Copy(counted.byPlan, results)
}

// atOneMoment is for a route that shows the numbers of queues, and writes nothing. It has them counted after the latest
// result of a plan, and only then runs the handler. If a plan gets another result meanwhile, it starts again.
func (r route) atOneMoment() route {
	const maxRuns = 3 // a replay has two results: all are sent, and all have an outcome
	run := r.run
	r.run = func(rc *requestContext) (page any, err error) {
		var shown map[int64]planResult
		for range maxRuns {
			newest, err := rc.scopedStore.Plans.List(rc.ctx, failures.Paging{Size: maxSearchedPlans})
			if err != nil {
				return nil, err
			}
			results := resultsOf(newest.Items)
			if shown != nil && maps.Equal(results, shown) {
				break
			}
			rc.countAfter(results)
			shown = results
			if page, err = run(rc); err != nil {
				return page, err
			}
		}
		return page, nil
	}
	return r
}
