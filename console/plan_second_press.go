package console

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"

	"github.com/holdfast-mq/holdfast/failures"
)

// During an incident, two people often answer the same question before a replay. The store gives each message to only one
// plan, so the second person would get an empty plan that cancels itself. The console shows them the first plan instead.

// createOrJoinPlan makes no plan if other replays have all that it could take. The result then leads to those
// replays. A program always gets a plan of its own, because it goes on with that plan's id.
func createOrJoinPlan(rc *requestContext) (result actionResult, joined bool, err error) {
	r, err := requestReader(filterRequest).withOptions(rc)
	if err != nil {
		return result, false, err
	}
	if !rc.isAPI && isPlainReplay(&r) {
		defer rc.replayLocks.lock(r.Filter)()
		earlier, err := earlierReplays(rc.ctx, rc.scopedStore, r)
		if err != nil || len(earlier) > 0 {
			return pageOfReplays(earlier), true, err
		}
	}
	result, err = rc.createPlan(filterRequest)
	return result, false, err
}

func pageOfReplays(ids []int64) actionResult {
	if len(ids) != 1 {
		return actionResult{Location: "plans?joined=true"}
	}
	return actionResult{Location: fmt.Sprint("plans/", ids[0], "?joined=true"), Plan: ids[0]}
}

// isPlainReplay reports whether a request sends its messages unchanged to where they have failed.
func isPlainReplay(r *failures.Request) bool {
	return r.Kind == failures.Replay && r.Edit == nil && len(r.Changes) == 0 && r.Queue == ""
}

// earlierReplays returns the plans that make r needless. It returns none if r has anything to send or to report that they
// lack, so that the person then gets the usual preview.
func earlierReplays(ctx context.Context, store *failures.Store, r failures.Request) ([]int64, error) {
	candidates, err := currentReplays(ctx, store)
	if err != nil || len(candidates) == 0 {
		return nil, err
	}
	r.Limit = 1 // one message that is free settles it
	rest, err := store.Plans.DryRun(ctx, r)
	if err != nil && !errors.Is(err, failures.ErrNotFound) { // the group is gone if a replay has taken its last message
		return nil, err
	}
	hasFreeMessages := rest.Moved > 0 || rest.Refusal != ""
	mayHaveOthers := rest.Unchecked.Count > 0 || rest.Held.Missed()
	if hasFreeMessages || mayHaveOthers {
		return nil, nil
	}
	ids := slices.Sorted(maps.Keys(rest.Taken))
	if len(ids) == 0 {
		ids = candidates.newestCovering(r.Filter)
	}
	if !candidates.explain(ids, rest.Refused) {
		return nil, nil
	}
	return ids, nil
}

// replaysByID has plain replays that the person may operate.
type replaysByID map[int64]*failures.Plan

// currentReplays returns those that are open, or that have just finished. A small replay is over within a second.
func currentReplays(ctx context.Context, store *failures.Store) (replaysByID, error) {
	status, err := store.BriefStatus(ctx)
	if err != nil {
		return nil, err
	}
	newest, err := store.Plans.List(ctx, failures.Paging{Size: maxSearchedPlans})
	current := replaysByID{}
	for _, p := range slices.Concat(status.Plans, newest.Items) {
		justFinished := p.Stage == failures.Finished && status.At.Sub(p.ChangedAt) < showResultFor
		if isPlainReplay(&p.Request) && (justFinished || !p.Stage.Final()) {
			current[p.ID] = &p
		}
	}
	return current, err
}

// newestCovering finds the replay whose filter has selected all that f does. The store no longer names it once it has sent
// its messages.
func (all replaysByID) newestCovering(f failures.Filter) []int64 {
	for _, id := range slices.Backward(slices.Sorted(maps.Keys(all))) {
		p := all[id]
		sameSearch := p.Filter.Without("upto") == f.Without("upto")
		if sameSearch && p.Beyond == 0 && pinOf(p.Filter) >= pinOf(f) {
			return []int64{id}
		}
	}
	return nil
}

// pinOf returns the newest stored message that a question has shown, or 0 if it has shown none.
func pinOf(f failures.Filter) (newest int64) {
	for _, value := range f.Values("upto") {
		newest, _ = strconv.ParseInt(value, 10, 64) // the dry run has accepted the filter
	}
	return newest
}

// explain reports whether all these plans are such replays, and whether their pages give each reason for a refusal.
func (all replaysByID) explain(ids []int64, refused map[string]int64) bool {
	untold := maps.Clone(refused)
	for _, id := range ids {
		p := all[id]
		if p == nil {
			return false
		}
		maps.DeleteFunc(untold, func(why string, n int64) bool { return p.Refused[why] >= n })
	}
	return len(untold) == 0
}

// replayLocks lets only one request at a time make a replay of a search. Two presses at the same moment would otherwise
// both find no earlier plan. It does not reach across servers, where the second plan still takes nothing from the first.
type replayLocks struct {
	mu       sync.Mutex
	released map[failures.Filter]chan struct{} // for each search that is locked, a channel that is closed when it is unlocked
}

func (l *replayLocks) lock(f failures.Filter) (unlock func()) {
	search := f.Without("upto")
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.released[search] != nil {
		other := l.released[search]
		l.mu.Unlock()
		<-other
		l.mu.Lock()
	}
	if l.released == nil {
		l.released = map[failures.Filter]chan struct{}{}
	}
	l.released[search] = make(chan struct{})
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		close(l.released[search])
		delete(l.released, search)
	}
}
