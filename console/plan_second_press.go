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

// During an incident, two people often press Replay for the same messages. Each press would make a plan. The store
// gives each message to only one plan, so the second person would get an empty plan that cancels itself. The console
// shows them the first plan instead.

// createOrJoinPlan makes the requested plan, unless other replays already have all the messages that it could take.
// Then joined is true, and the result leads to those replays. A program always gets a plan of its own, because it goes
// on with that plan's id.
func createOrJoinPlan(rc *requestContext) (result actionResult, joined bool, err error) {
	r, err := requestReader(filterRequest).readWithOptions(rc)
	if err != nil {
		return result, false, err
	}
	if !rc.isAPI && isPlainReplay(&r) {
		unlock := rc.replayLocks.lock(r.Filter)
		defer unlock() // only after the new plan is made
		earlier, err := earlierReplays(rc.ctx, rc.scopedStore, r)
		if err != nil || len(earlier) > 0 {
			return pageOfReplays(earlier), true, err
		}
	}
	result, err = rc.createPlan(filterRequest)
	return result, false, err
}

// pageOfReplays leads to the one earlier replay, or to the list of plans. That page says that no second replay was
// made.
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

// earlierReplays returns the ids of the plans that make r needless. It returns none if r has anything to send or to
// report that they lack, so that the user then gets a plan of their own.
func earlierReplays(ctx context.Context, store *failures.Store, r failures.Request) ([]int64, error) {
	candidates, err := currentReplays(ctx, store)
	if err != nil || len(candidates) == 0 {
		return nil, err
	}
	r.Limit = 1 // it is enough to find one message that no other plan has
	dryRun, err := store.Plans.DryRun(ctx, r)
	if err != nil && !errors.Is(err, failures.ErrNotFound) { // the group is gone if a replay has taken its last message
		return nil, err
	}
	// A message is free if no other plan has it. Moved counts those, but is 0 if a Refusal would stop the whole plan.
	hasFreeMessages := dryRun.Moved > 0 || dryRun.Refusal != ""
	// The dry run could not judge some messages, or could not read some that are held on the broker.
	mayHaveOthers := dryRun.Unchecked.Count > 0 || dryRun.Held.Missed()
	if hasFreeMessages || mayHaveOthers {
		return nil, nil
	}
	ids := slices.Sorted(maps.Keys(dryRun.Taken)) // the open plans that have the messages
	if len(ids) == 0 {
		ids = candidates.newestCovering(r.Filter)
	}
	if !candidates.canStandIn(ids, dryRun.Refused) {
		return nil, nil
	}
	return ids, nil
}

// replaysByID has plain replays, in the sense of [isPlainReplay], in the queues that the user operates.
type replaysByID map[int64]*failures.Plan

// currentReplays returns the plain replays that are open or have just finished. A small replay is over within a second,
// so the second press may come after its end.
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

// newestCovering returns a list with the id of the newest replay that has selected every message that f selects, or
// nil. It is needed once a replay has sent its messages, because a dry run then no longer reports them as taken.
func (all replaysByID) newestCovering(f failures.Filter) []int64 {
	for _, id := range slices.Backward(slices.Sorted(maps.Keys(all))) {
		p := all[id]
		sameSearch := p.Filter.Without("upto") == f.Without("upto")
		tookAllMatches := p.Beyond == 0 // no limit has cut it short
		if sameSearch && tookAllMatches && uptoOf(p.Filter) >= uptoOf(f) {
			return []int64{id}
		}
	}
	return nil
}

// uptoOf returns the value of upto: in a filter, or 0. The question before a replay sets it to the number of the
// newest stored message that it has counted.
func uptoOf(f failures.Filter) (newest int64) {
	for _, value := range f.Values("upto") {
		newest, _ = strconv.ParseInt(value, 10, 64) // the dry run has accepted the filter
	}
	return newest
}

// canStandIn reports whether the plans with these ids can stand in for a new one. Each must be in all. refused counts
// the messages that the new plan would refuse, by reason. The user must still learn of those, so one of the plans must
// have refused at least as many for each reason.
func (all replaysByID) canStandIn(ids []int64, refused map[string]int64) bool {
	unexplained := maps.Clone(refused)
	for _, id := range ids {
		p := all[id]
		if p == nil {
			return false
		}
		maps.DeleteFunc(unexplained, func(why string, n int64) bool { return p.Refused[why] >= n })
	}
	return len(unexplained) == 0
}

// replayLocks lets only one browser request at a time make a plain replay with the same filter, apart from its upto:.
// Two presses at the same moment would otherwise both find no earlier plan. The lock does not cover the API, or reach
// across servers. There a second plan may be made, but it takes no message from the first.
type replayLocks struct {
	mu sync.Mutex

	// released has a channel for each filter that is locked. Unlocking closes it.
	released map[failures.Filter]chan struct{}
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
