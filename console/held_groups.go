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

// The store does not have held messages, but people count them among the failed. So pages add them to their groups.

const (
	// heldCountWait is how long a page waits for a read of the holds. The read goes on for its next update.
	heldCountWait = 3 * time.Second

	// heldCountWaitOfAPI is longer, because a command gets no update.
	heldCountWaitOfAPI = 20 * time.Second

	// A read hides messages from their consumer, so a page spends at most this part of its time on reads.
	heldReadShare = 5

	// maxHeldForLists is the most held messages that a page reads which is not about one queue.
	maxHeldForLists = 10_000

	maxHeldOnlyGroups = 30

	// maxStandInAge outlasts the pause between two reads for an open page.
	maxStandInAge = 5 * time.Minute
)

type heldReadKey struct {
	user   string
	filter failures.Filter
	rules  string // by which its examples were masked
}

// heldRead is the result of one read of some holds.
type heldRead struct {
	failures.HeldCount
	complete bool
	inHolds  int64 // as they were counted when it began
}

// failedLeftOut returns the messages that no group has, although they may have failed.
func (r heldRead) failedLeftOut() []failures.HeldLeftOut {
	return slices.DeleteFunc(slices.Clone(r.LeftOut), func(l failures.HeldLeftOut) bool { return l.Postponed })
}

// hasAllOf reports whether its groups have every failed message of holds that now count inHolds. A read from before a replay
// does not, or the replayed messages would seem to be back.
func (r heldRead) hasAllOf(inHolds int64) bool {
	hasSeenAny := r.Total > 0 || len(r.LeftOut) > 0 // a read is also empty if no server could make it
	return r.complete && hasSeenAny && r.inHolds <= inHolds && len(r.failedLeftOut()) == 0
}

// heldReadTask is a read that may still run. Only the first two fields may be used before done is closed.
type heldReadTask struct {
	previous heldRead // stands in for a slow read if it is complete, so that the cards do not come and go
	done     chan struct{}

	heldRead
	at   time.Time
	took time.Duration
}

func (n *heldReadTask) hasEnded() bool {
	select {
	case <-n.done:
		return true
	default:
		return false
	}
}

func (n *heldReadTask) hasExpired() bool {
	return n.hasEnded() && (time.Since(n.at) > retryingLifetime || !n.complete && time.Since(n.at) > emptyLifetime)
}

func (n *heldReadTask) isCurrent(inHolds int64) bool {
	return !n.hasEnded() || n.inHolds == inHolds || time.Since(n.at) < heldReadShare*n.took
}

// canStandIn is for a count that has ended. One that has expired still does if no message is known to have left since.
func (n *heldReadTask) canStandIn(inHolds int64) bool {
	canStandIn := n.inHolds <= inHolds && time.Since(n.at) < maxStandInAge
	return !n.hasExpired() || canStandIn
}

// heldReadCache keeps an open page from having a hold read at each update.
type heldReadCache struct {
	mu     sync.Mutex
	counts map[heldReadKey]*heldReadTask
}

// get begins a new count if the holds have changed. The store bounds how long that takes.
func (c *heldReadCache) get(plans failures.Plans, key heldReadKey, inHolds int64) *heldReadTask {
	c.mu.Lock()
	defer c.mu.Unlock()
	last := c.counts[key]
	maps.DeleteFunc(c.counts, func(_ heldReadKey, n *heldReadTask) bool { return n.hasExpired() })
	if last != nil && !last.hasExpired() && last.isCurrent(inHolds) {
		return last
	}
	if c.counts == nil {
		c.counts = map[heldReadKey]*heldReadTask{}
	}
	n := &heldReadTask{done: make(chan struct{})}
	if last != nil && last.canStandIn(inHolds) {
		n.previous = last.heldRead
	}
	c.counts[key] = n
	go func() {
		defer close(n.done)
		began := time.Now()
		count, err := plans.CountHeld(context.Background(), key.filter) // a request's context may carry a snapshot, in which no answer arrives
		n.heldRead = heldRead{HeldCount: count, complete: err == nil && !count.Missed(), inHolds: inHolds}
		n.at = time.Now()
		n.took = n.at.Sub(began)
	}()
	return n
}

// forget is for a change that may leave the size of a hold as it was.
func (c *heldReadCache) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.counts)
}

func maskingRules(policy *failures.Policy) string {
	return fmt.Sprintf("%q %q %q", policy.Hide.Headers, policy.Hide.Fields, policy.SensitiveKeys)
}

// readHeld finds the held messages of f in the person's queues. inHolds is how many those have.
func (rc *requestContext) readHeld(f failures.Filter, inHolds int64, policy *failures.Policy) heldRead {
	if inHolds <= 0 || rc.isAPI {
		return heldRead{complete: true}
	}
	return rc.awaitHeld(f, inHolds, policy, heldCountWait)
}

// awaitHeld falls back on the last read after maxWait.
func (rc *requestContext) awaitHeld(f failures.Filter, inHolds int64, policy *failures.Policy, maxWait time.Duration) heldRead {
	n := rc.heldReads.get(rc.storeFor(Reader).Plans, heldReadKey{rc.user.Name, f, maskingRules(policy)}, inHolds)
	select {
	case <-n.done:
		return n.heldRead
	case <-time.After(maxWait):
	case <-rc.ctx.Done():
	}
	return n.previous
}

// failedInHold is the number of its messages that may be held after their last attempt.
func (q queueStatus) failedInHold() int64 {
	switch {
	case q.Status != nil && q.Status.HeldAfterLastAttempt() >= 0:
		return q.Status.HeldAfterLastAttempt()
	case q.Hold.failed != nil && q.Hold.failed.Failed >= 0:
		return q.Hold.failed.Failed
	}
	return q.Hold.Held
}

// readsForFree is false for SQS and Pub/Sub, which bill each read. Pub/Sub is the one that gives no backlog.
func (q queueStatus) readsForFree() bool { return !q.billed && q.Ready >= 0 }

// addHeldIfFree is for a list about many queues.
func (rc *requestContext) addHeldIfFree(l *groupList, s *snapshot) error {
	var inHolds int64
	for _, q := range s.queues {
		inHolds += q.failedInHold()
		l.LacksHeld = l.LacksHeld || q.failedInHold() > 0 && !q.readsForFree() || inHolds > maxHeldForLists
	}
	if l.LacksHeld {
		return nil
	}
	held := rc.readHeld(l.Filter, inHolds, &s.policy)
	l.LacksHeld = !held.complete || len(held.failedLeftOut()) > 0
	return rc.addHeld(l, s.advisor.WithFilter(l.Filter), held.HeldCount)
}

// addHeld leaves the largest groups first.
func (rc *requestContext) addHeld(l *groupList, advisor *advice.Advisor, held failures.HeldCount) error {
	if held.Total == 0 {
		return nil
	}
	isCut := l.Total > len(l.Failures)
	l.Messages.N += held.Total
	for rank, id := range textfmt.LargestFirst(held.Groups) {
		i := slices.IndexFunc(l.Failures, func(g advisedGroup) bool { return g.ID == id })
		if i < 0 && rank >= maxHeldOnlyGroups {
			continue
		}
		if i < 0 {
			g, err := rc.unlistedGroup(l.Filter, id, held.Titles[id], isCut)
			if err != nil {
				return err
			}
			if g.Count == 0 {
				l.Total++
			}
			i = len(l.Failures)
			l.Failures = append(l.Failures, g)
		}
		l.Failures[i].addHeld(held.Examples[id], advisor)
	}
	slices.SortStableFunc(l.Failures, func(a, b advisedGroup) int { return cmp.Compare(b.Count, a.Count) })
	return nil
}

// unlistedGroup asks the store only if its list may have left the group out.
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
	for _, e := range examples {
		g.Held += e.Count
		g.Count += e.Count
		g.Queues[e.Source.Queue] += e.Count
		g.States[failures.Waiting] += e.Count
		g.Spans[e.Source] = joinSpans(g.Spans[e.Source], e.Span)
		all := joinSpans(failures.Span{FirstAt: g.FirstAt, LastAt: g.LastAt, FirstRelease: g.FirstRelease, LastRelease: g.LastRelease}, e.Span)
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

func joinSpans(a, b failures.Span) failures.Span {
	if a.FirstAt.IsZero() || b.FirstAt.Before(a.FirstAt) {
		a.FirstAt, a.FirstRelease = b.FirstAt, b.FirstRelease
	}
	if b.LastAt.After(a.LastAt) {
		a.LastAt, a.LastRelease = b.LastAt, b.LastRelease
	}
	return a
}

// Name is the group's whole title, with the values that its messages share.
func (g advisedGroup) Name() string { return cmp.Or(g.Headline, g.Title, "(no error)") }

// isPlanned is true if an open plan has the group's messages, so that no other can take them.
func (g advisedGroup) isPlanned() bool { return g.Advice.Plan != 0 }

// IsOnlyHeld is true if the store has none of the group's failed messages, and so may have no page for it.
func (g advisedGroup) IsOnlyHeld() bool { return g.Held > 0 && g.Held == g.Count }

// Page leads to the group, or to the queue that shows its held messages.
func (g advisedGroup) Page() string {
	if g.IsOnlyHeld() {
		return incident.Source(g.heldExamples[0].Source).Link() + "#g" + g.ID
	}
	return "failures/" + g.ID
}

// QueuePage is empty unless the group fails in one known queue.
func (g advisedGroup) QueuePage() string {
	if in := g.sources(); len(in) == 1 && in[0].Queue != "" {
		return in[0].Link()
	}
	return ""
}
