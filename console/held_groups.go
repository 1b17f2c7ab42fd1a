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
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
)

// After its last attempt, a message may be held: it waits in a hold queue on the broker, and is tried again later. The
// failure store does not have such messages, but people count them as failed. So pages add them to the store's groups,
// each of which is the messages with one error. held_reads.go reads the hold queues.

const (
	// heldCountWait is how long a page waits for a read. A slower read goes on, and the page's next update gets it.
	heldCountWait = 3 * time.Second

	// heldCountWaitOfAPI is longer, because a program asks only once.
	heldCountWaitOfAPI = 20 * time.Second

	// heldReadShare limits the reads for an open page to about one part in this many of the time. While a read runs,
	// the messages cannot return to their consumer.
	heldReadShare = 5

	// maxHeldForLists is the most held messages that are read for a page about many queues.
	maxHeldForLists = 10_000

	// maxHeldOnlyGroups bounds the groups that held messages add to a list.
	maxHeldOnlyGroups = 30

	// maxStandInAge is how long a result may be shown in place of a slow read. It is longer than the pause between two
	// reads for an open page.
	maxStandInAge = 5 * time.Minute
)

type heldReadKey struct {
	user   string // each user has their own queues
	filter failures.Filter
	rules  string // the maskingRules by which the examples were masked
}

// heldRead is the result of one read of some hold queues.
type heldRead struct {
	failures.HeldCount
	complete bool  // it had no error, and has missed no message that a replay should take
	inHolds  int64 // how many failed messages the holds had by the brokers' counts, when it began
}

// failedLeftOut returns the held messages that are in none of its groups, although they may have failed. Those that
// their handler has only postponed do not count.
func (r heldRead) failedLeftOut() []failures.HeldLeftOut {
	return slices.DeleteFunc(slices.Clone(r.LeftOut), func(l failures.HeldLeftOut) bool { return l.Postponed })
}

// hasAllOf reports whether the read has every failed message of holds that now count inHolds. It is false if the holds
// have shrunk since the read, as after a replay. Otherwise the replayed messages would seem to be back.
func (r heldRead) hasAllOf(inHolds int64) bool {
	hasSeenAny := r.Total > 0 || len(r.LeftOut) > 0 // a read is also empty if no server could make it
	return r.complete && hasSeenAny && r.inHolds <= inHolds && len(r.failedLeftOut()) == 0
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

func (task *heldReadTask) hasExpired() bool {
	return task.hasEnded() && (time.Since(task.at) > brokerReadLifetime || !task.complete && time.Since(task.at) > emptyReadLifetime)
}

// isCurrent reports whether holds that now count inHolds need no new read: this one still runs, their count has not
// changed, or it is too soon for [heldReadShare].
func (task *heldReadTask) isCurrent(inHolds int64) bool {
	return !task.hasEnded() || task.inHolds == inHolds || time.Since(task.at) < heldReadShare*task.took
}

// canStandIn reports whether a task that has ended may be shown in place of the next one. An expired one still may for
// a while, unless the holds have shrunk since.
func (task *heldReadTask) canStandIn(inHolds int64) bool {
	isStillPlausible := task.inHolds <= inHolds && time.Since(task.at) < maxStandInAge
	return !task.hasExpired() || isStillPlausible
}

// heldReadCache keeps an open page from causing a read of the holds at each of its updates.
type heldReadCache struct {
	mu     sync.Mutex
	counts map[heldReadKey]*heldReadTask
}

// get returns the last read for key, or starts a new one in the background if the last is outdated.
func (c *heldReadCache) get(plans failures.Plans, key heldReadKey, inHolds int64) *heldReadTask {
	c.mu.Lock()
	defer c.mu.Unlock()
	last := c.counts[key]
	maps.DeleteFunc(c.counts, func(_ heldReadKey, task *heldReadTask) bool { return task.hasExpired() })
	if last != nil && !last.hasExpired() && last.isCurrent(inHolds) {
		return last
	}
	if c.counts == nil {
		c.counts = map[heldReadKey]*heldReadTask{}
	}
	task := &heldReadTask{done: make(chan struct{})}
	if last != nil && last.canStandIn(inHolds) {
		task.previous = last.heldRead
	}
	c.counts[key] = task
	go func() {
		defer close(task.done)
		began := time.Now()
		// CountHeld has its own timeout. It must not get a request's context: that may pin one snapshot of the database
		// ([route.inOneRead]), in which the server's answer would never appear.
		count, err := plans.CountHeld(context.Background(), key.filter)
		task.heldRead = heldRead{HeldCount: count, complete: err == nil && !count.Missed(), inHolds: inHolds}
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
	clear(c.counts)
}

// maskingRules returns the store's rules for hidden values as a cache key, so that a new rule takes effect at once.
func maskingRules(policy *failures.Policy) string {
	return fmt.Sprintf("%q %q %q", policy.Hide.Headers, policy.Hide.Fields, policy.SensitiveKeys)
}

// readHeld finds the held messages that match f in the user's queues. inHolds is how many failed messages the holds of
// those queues have. For the API it reads nothing, because the API's groups count only stored messages.
func (rc *requestContext) readHeld(f failures.Filter, inHolds int64, policy *failures.Policy) heldRead {
	if inHolds <= 0 || rc.isAPI {
		return heldRead{complete: true}
	}
	return rc.awaitHeld(f, inHolds, policy, heldCountWait)
}

// awaitHeld waits for a read for up to maxWait. After that it returns the previous read, or an incomplete zero value.
func (rc *requestContext) awaitHeld(f failures.Filter, inHolds int64, policy *failures.Policy, maxWait time.Duration) heldRead {
	task := rc.heldReads.get(rc.storeFor(Reader).Plans, heldReadKey{rc.user.Name, f, maskingRules(policy)}, inHolds)
	select {
	case <-task.done:
		return task.heldRead
	case <-time.After(maxWait):
	case <-rc.ctx.Done():
	}
	return task.previous
}

// failedInHold returns how many of the queue's messages are held after their last attempt. If that is not known, it
// returns all held messages, which include those that a handler has only postponed.
func (q queueStatus) failedInHold() int64 {
	switch {
	case q.Status != nil && q.Status.HeldAfterLastAttempt() >= 0:
		return q.Status.HeldAfterLastAttempt()
	case q.Hold.failed != nil && q.Hold.failed.Failed >= 0:
		return q.Hold.failed.Failed
	}
	return q.Hold.Held
}

// readsForFree is false for SQS and Pub/Sub, which bill each read. Pub/Sub shows itself by reporting no backlog.
func (q queueStatus) readsForFree() bool { return !q.billed && q.Ready >= 0 }

// addHeldIfFree adds the held messages to a list about many queues. It reads nothing, and sets LacksHeld, if a broker
// would bill the read or the holds are too large.
func (rc *requestContext) addHeldIfFree(list *groupList, s *snapshot) error {
	var inHolds int64
	for _, q := range s.queues {
		inHolds += q.failedInHold()
		list.LacksHeld = list.LacksHeld || q.failedInHold() > 0 && !q.readsForFree() || inHolds > maxHeldForLists
	}
	if list.LacksHeld {
		return nil
	}
	held := rc.readHeld(list.Filter, inHolds, &s.policy)
	list.LacksHeld = !held.complete || len(held.failedLeftOut()) > 0
	return rc.addHeld(list, s.advisor.WithFilter(list.Filter), held.HeldCount)
}

// addHeld adds held messages to the groups of a list, and appends the groups that it lacks. It then sorts the list, the
// largest group first.
func (rc *requestContext) addHeld(list *groupList, advisor *advice.Advisor, held failures.HeldCount) error {
	if held.Total == 0 {
		return nil
	}
	isCut := list.Total > len(list.Failures) // the store has more groups than the list
	list.Messages.N += held.Total
	for rank, id := range textfmt.LargestFirst(held.Groups) {
		i := slices.IndexFunc(list.Failures, func(g advisedGroup) bool { return g.ID == id })
		if i < 0 && rank >= maxHeldOnlyGroups {
			continue
		}
		if i < 0 {
			g, err := rc.unlistedGroup(list.Filter, id, held.Titles[id], isCut)
			if err != nil {
				return err
			}
			if g.Count == 0 { // the store does not have it, so Total does not count it yet
				list.Total++
			}
			i = len(list.Failures)
			list.Failures = append(list.Failures, g)
		}
		list.Failures[i].addHeld(held.Examples[id], advisor)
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

// addHeld makes the counts, the times and the advice of a group include its held messages.
func (g *advisedGroup) addHeld(examples []failures.HeldExample, advisor *advice.Advisor) {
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

// Name is the group's whole title, with the values that its messages share in place of the title's # signs.
func (g advisedGroup) Name() string { return cmp.Or(g.Headline, g.Title, "(no error)") }

// isPlanned is true if an open replay or discard has the group's messages, so that no other plan can take them.
func (g advisedGroup) isPlanned() bool { return g.Advice.Plan != 0 }

// IsOnlyHeld is true if the store has none of the group's failed messages, and so may have no page for it.
func (g advisedGroup) IsOnlyHeld() bool { return g.Held > 0 && g.Held == g.Count }

// Page returns the link to the group's page. If all its messages are held, it links to its card on a queue's page.
func (g advisedGroup) Page() string {
	if g.IsOnlyHeld() {
		return incident.Source(g.heldExamples[0].Source).Link() + "#g" + g.ID
	}
	return "failures/" + g.ID
}

// QueuePage returns the link to the group's queue. It is empty unless the group fails in exactly one known queue.
func (g advisedGroup) QueuePage() string {
	if sources := g.sources(); len(sources) == 1 && sources[0].Queue != "" {
		return sources[0].Link()
	}
	return ""
}
