package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
)

// The store does not have held messages, but people count them as failed. So pages add them to the store's groups.

const (
	// maxHeldForLists is the most held messages that are read for a page about many queues.
	maxHeldForLists = 10_000

	// maxHeldOnlyGroups bounds the groups that held messages add to a list. Only the largest can be added.
	maxHeldOnlyGroups = 30
)

// addHeldIfCheap adds the held messages to a list about many queues. It reads nothing, and sets LacksHeld, if a broker
// would bill the read or the holds are too large.
func (rc *requestContext) addHeldIfCheap(list *groupList, s *snapshot) error {
	var failedInHolds int64
	for _, q := range s.queues {
		failedInHolds += q.failedInHold()
		isBilled := q.failedInHold() > 0 && !rc.readsForFree(q)
		if isBilled || failedInHolds > maxHeldForLists {
			list.LacksHeld = true
		}
	}
	if list.LacksHeld {
		return nil
	}
	held := rc.readHeld(list.Filter, failedInHolds, &s.policy)
	list.LacksHeld = !held.complete || len(held.failedLeftOut()) > 0
	return rc.addHeld(list, s.advisor.WithFilter(list.Filter), held.HeldCount)
}

// addHeld adds held messages to the groups of a list, and appends the groups that it lacks. It then sorts the list, the
// largest group first.
func (rc *requestContext) addHeld(list *groupList, advisor *advice.Advisor, held failures.HeldCount) error {
	if held.Total == 0 {
		return nil
	}
	storeHasMoreGroups := list.Total > len(list.Failures)
	list.Messages.N += held.Total
	for rank, id := range textfmt.LargestFirst(held.Groups) {
		i := slices.IndexFunc(list.Failures, func(g advisedGroup) bool { return g.ID == id })
		if i < 0 && rank >= maxHeldOnlyGroups {
			continue
		}
		if i < 0 {
			g, err := rc.unlistedGroup(list.Filter, id, held.Titles[id], storeHasMoreGroups)
			if err != nil {
				return err
			}
			if g.Count == 0 { // the store does not have it, so Total does not count it yet
				list.Total++
			}
			i = len(list.Failures)
			list.Failures = append(list.Failures, g)
		}
		list.Failures[i].includeHeld(held.Examples[id], advisor)
	}
	slices.SortStableFunc(list.Failures, func(a, b advisedGroup) int { return cmp.Compare(b.Count, a.Count) })
	return nil
}

// unlistedGroup returns a group that has held messages and is not in the list. With mayBeStored, it asks the store for
// the group. If the store does not have it, the result has only the id and the title.
func (rc *requestContext) unlistedGroup(f failures.Filter, id, title string, mayBeStored bool) (advisedGroup, error) {
	if mayBeStored {
		found, err := rc.scopedStore.Groups.List(rc.ctx, f.Without("group").And("group", id), 1)
		if len(found.Groups) > 0 {
			return advisedGroup{Group: found.Groups[0]}, err
		}
		if err != nil && !errors.Is(err, failures.ErrNotFound) {
			return advisedGroup{}, err
		}
	}
	return advisedGroup{Group: failures.Group{ID: id, Title: title}}, nil
}

// includeHeld makes the counts, the times and the advice of a group include its held messages. Each example represents
// Count of them. They count as still failed, which the store calls Waiting. A group that has no others counts as new.
func (g *advisedGroup) includeHeld(examples []failures.HeldExample, advisor *advice.Advisor) {
	g.Queues = cloneOrMake(g.Queues)
	g.States = cloneOrMake(g.States)
	g.Spans = cloneOrMake(g.Spans)
	for _, example := range examples {
		g.Held += example.Count
		g.Count += example.Count
		g.Queues[example.Source.Queue] += example.Count
		g.States[failures.Waiting] += example.Count
		g.Spans[example.Source] = joinSpans(g.Spans[example.Source], example.Span)
		all := joinSpans(failures.Span{FirstAt: g.FirstAt, LastAt: g.LastAt, FirstRelease: g.FirstRelease, LastRelease: g.LastRelease}, example.Span)
		g.FirstAt, g.FirstRelease = all.FirstAt, all.FirstRelease
		g.LastAt, g.LastRelease = all.LastAt, all.LastRelease
	}
	g.heldExamples = examples
	g.New = g.New || g.IsOnlyHeld()
	g.Advice = advisor.ForGroup(&g.Group)
}

func cloneOrMake[K comparable, V any](m map[K]V) map[K]V {
	clone := map[K]V{}
	maps.Copy(clone, m)
	return clone
}

// joinSpans returns the span from the earlier beginning to the later end. a may be zero.
func joinSpans(a, b failures.Span) failures.Span {
	if a.FirstAt.IsZero() || b.FirstAt.Before(a.FirstAt) {
		a.FirstAt, a.FirstRelease = b.FirstAt, b.FirstRelease
	}
	if b.LastAt.After(a.LastAt) {
		a.LastAt, a.LastRelease = b.LastAt, b.LastRelease
	}
	return a
}

// To learn the errors of held messages, the console asks a server, through the store, to read the hold queues. That is
// slow, and hides the messages from their consumer meanwhile. So reads run in the background, and their results are
// cached. Start with [requestContext.readHeld].

const (
	// heldReadWait is how long a page waits for a read. A slower read goes on, and the page's next update gets it.
	heldReadWait = 3 * time.Second

	// heldReadWaitOfAPI is longer, because a program asks only once.
	heldReadWaitOfAPI = 20 * time.Second

	// A read hides the messages from their consumer while it runs. So even if the holds have changed, the next read
	// waits heldReadPauseFactor times as long as the last one took.
	heldReadPauseFactor = 5

	// maxStandInAge is how long a result may be shown in place of a slow read. It is longer than the pause between two
	// reads for an open page.
	maxStandInAge = 5 * time.Minute
)

type heldReadKey struct {
	user   userKey // each user has their own queues
	filter failures.Filter
	rules  string // the maskingRules by which the examples were masked
}

// heldRead is the result of one read of some hold queues.
type heldRead struct {
	failures.HeldCount
	complete      bool  // it had no error, and has missed no message that a replay should take
	failedInHolds int64 // how many failed messages the holds had by the brokers' counts, when it began
}

// failedLeftOut returns the held messages that the read has put into no group. It omits the ones that a handler has
// only postponed, because they have not failed.
func (r heldRead) failedLeftOut() []failures.HeldLeftOut {
	return slices.DeleteFunc(slices.Clone(r.LeftOut), func(l failures.HeldLeftOut) bool { return l.Postponed })
}

// hasAllOf reports whether the read has found every failed message that the holds had when it ran. They now have
// failedInHolds. It is false if the holds have shrunk since the read, as after a replay, because the read still counts
// the replayed messages.
func (r heldRead) hasAllOf(failedInHolds int64) bool {
	hasSeenAny := r.Total > 0 || len(r.LeftOut) > 0 // a read is also empty if no server could make it
	return r.complete && hasSeenAny && r.failedInHolds <= failedInHolds && len(r.failedLeftOut()) == 0
}

// readHeld finds the held messages that match f in the user's queues. failedInHolds is how many failed messages the
// holds of those queues have. For the API it reads nothing, because the API's groups count only stored messages. A
// program can ask for the held ones separately: see [requestContext.findUnstored].
func (rc *requestContext) readHeld(f failures.Filter, failedInHolds int64, policy *failures.Policy) heldRead {
	if failedInHolds <= 0 || rc.isAPI {
		return heldRead{complete: true}
	}
	return rc.awaitHeld(f, failedInHolds, policy, heldReadWait)
}

// awaitHeld waits for a read for up to maxWait. After that it returns the previous read, or an incomplete zero value.
func (rc *requestContext) awaitHeld(f failures.Filter, failedInHolds int64, policy *failures.Policy, maxWait time.Duration) heldRead {
	task := rc.heldReads.get(rc.storeFor(Reader).Plans, heldReadKey{rc.user.key(), f, maskingRules(policy)}, failedInHolds)
	select {
	case <-task.done:
		return task.heldRead
	case <-time.After(maxWait):
	case <-rc.ctx.Done():
	}
	return task.previous
}

// heldReadCache keeps an open page from causing a read of the holds at each of its updates.
type heldReadCache struct {
	mu    sync.Mutex
	tasks map[heldReadKey]*heldReadTask
}

// get returns the last read for key, or starts a new one in the background if the last is outdated.
func (c *heldReadCache) get(plans failures.Plans, key heldReadKey, failedInHolds int64) *heldReadTask {
	c.mu.Lock()
	defer c.mu.Unlock()
	last := c.tasks[key] // taken before the cleanup, because an expired result may still be shown during the next read
	maps.DeleteFunc(c.tasks, func(_ heldReadKey, task *heldReadTask) bool { return task.hasExpired() })
	if last != nil && !last.hasExpired() && last.canBeReused(failedInHolds) {
		return last
	}
	if c.tasks == nil {
		c.tasks = map[heldReadKey]*heldReadTask{}
	}
	task := &heldReadTask{done: make(chan struct{})}
	if last != nil && last.canStandIn(failedInHolds) {
		task.previous = last.heldRead
	}
	c.tasks[key] = task
	go func() {
		defer close(task.done)
		began := time.Now()
		// CountHeld has its own timeout. It must not get a request's context: that may pin one snapshot of the database
		// ([route.inOneSnapshot]), in which the server's answer would never appear.
		count, err := plans.CountHeld(context.Background(), key.filter)
		task.heldRead = heldRead{HeldCount: count, complete: err == nil && !count.Missed(), failedInHolds: failedInHolds}
		task.at = time.Now()
		task.took = task.at.Sub(began)
	}()
	return task
}

// forget drops all reads. Call it after a replay or a resume, which may change the messages of a hold and leave their
// number as it was.
func (c *heldReadCache) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.tasks)
}

// heldReadTask is a read that may still be running. Only previous and done may be used before done is closed.
type heldReadTask struct {
	previous heldRead // is shown while this read is slow, so that a page's groups do not come and go; may be zero
	done     chan struct{}

	heldRead
	at   time.Time // when it has ended
	took time.Duration
}

func (task *heldReadTask) hasEnded() bool {
	select {
	case <-task.done:
		return true
	default:
		return false
	}
}

// hasExpired reports whether the result is too old to be reused. An incomplete one expires sooner.
func (task *heldReadTask) hasExpired() bool {
	if !task.hasEnded() {
		return false
	}
	age := time.Since(task.at)
	return age > brokerReadLifetime || (!task.complete && age > shortReadLifetime)
}

// canBeReused reports whether the task makes a new read needless, now that the holds have failedInHolds. It does if it
// is running, if the count has not changed, or if the pause of [heldReadPauseFactor] is not over.
func (task *heldReadTask) canBeReused(failedInHolds int64) bool {
	return !task.hasEnded() || task.failedInHolds == failedInHolds || time.Since(task.at) < heldReadPauseFactor*task.took
}

// canStandIn reports whether the result of a task that has ended may be shown while the next one runs. An expired
// result may still be shown for a while, unless the holds have shrunk since.
func (task *heldReadTask) canStandIn(failedInHolds int64) bool {
	isStillPlausible := task.failedInHolds <= failedInHolds && time.Since(task.at) < maxStandInAge
	return !task.hasExpired() || isStillPlausible
}

// maskingRules returns the store's rules for hidden values as a cache key, so that a new rule takes effect at once.
func maskingRules(policy *failures.Policy) string {
	return fmt.Sprintf("%q %q %q", policy.Hide.Headers, policy.Hide.Fields, policy.SensitiveKeys)
}
