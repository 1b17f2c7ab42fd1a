package console

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

// heldCountWait is how long a page waits for the number on its Replay button. The count goes on for its next update.
const heldCountWait = 3 * time.Second

type heldCountKey struct {
	user   string
	filter failures.Filter
}

// heldCount is one read of some holds. Only inHolds and done may be used before done is closed.
type heldCount struct {
	inHolds int64 // when it began
	done    chan struct{}

	failures.HeldCount
	complete bool
	at       time.Time
}

func (n *heldCount) hasEnded() bool {
	select {
	case <-n.done:
		return true
	default:
		return false
	}
}

func (n *heldCount) hasExpired() bool {
	return n.hasEnded() && (time.Since(n.at) > retryingLifetime || !n.complete && time.Since(n.at) > emptyLifetime)
}

// heldCountCache keeps an open page from having a hold read at each update.
type heldCountCache struct {
	mu     sync.Mutex
	counts map[heldCountKey]*heldCount
}

// get begins a new count if the holds have changed. The store bounds how long that takes.
func (c *heldCountCache) get(plans failures.Plans, key heldCountKey, inHolds int64) *heldCount {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.counts, func(_ heldCountKey, n *heldCount) bool { return n.hasExpired() })
	if n := c.counts[key]; n != nil && (n.inHolds == inHolds || !n.hasEnded()) {
		return n
	}
	if c.counts == nil {
		c.counts = map[heldCountKey]*heldCount{}
	}
	n := &heldCount{inHolds: inHolds, done: make(chan struct{})}
	c.counts[key] = n
	go func() {
		defer close(n.done)
		count, err := plans.CountHeld(context.Background(), key.filter) // a request's context may carry a snapshot, in which no answer arrives
		n.HeldCount = count
		n.complete = err == nil && !count.Missed()
		n.at = time.Now()
	}()
	return n
}

// heldForButton counts the held messages that the person's replay of f would take. inHolds is how many its queues have.
func (rc *requestContext) heldForButton(f failures.Filter, inHolds int64) (count failures.HeldCount, known bool) {
	if inHolds <= 0 || rc.api {
		return count, true
	}
	n := rc.heldCounts.get(rc.storeFor(Operator).Plans, heldCountKey{rc.user.Name, f}, inHolds)
	select {
	case <-n.done:
		return n.HeldCount, n.complete
	case <-time.After(heldCountWait):
	case <-rc.ctx.Done():
	}
	return count, false
}

// replayButton is what the Replay button of a queue's page takes.
type replayButton struct {
	Filter failures.Filter
	Count  int64
	Held   map[string]int64 // by group

	// Uncounted is true if it may take held messages that Count lacks.
	Uncounted bool
}

func (page *queuePage) addReplayButton(rc *requestContext, status *failures.Status) {
	if !page.MayOperate {
		return
	}
	places := page.copiedPlaces(rc)
	b := replayButton{Filter: page.failedFilter(rc)}
	if own := ownPlacesWithoutOrigin(status, page.Broker, page.Queue); len(places) == 0 && len(own) > 0 {
		places = own
		b.Filter = filterWithOwnLetters(page.Broker, page.Queue, own)
	}
	for _, waiting := range status.Backlogs {
		if waiting.Broker == page.Broker && (waiting.Queue == page.Queue || slices.Contains(places, waiting.Place)) {
			b.Count += waiting.Waiting
		}
	}
	inHold := max(page.Held, page.HeldAfterLastAttempt()) // Pub/Sub counts a hold, but gives no other numbers
	held, known := rc.heldForButton(b.Filter, inHold)
	b.Count += held.Total
	b.Held = held.Groups
	b.Uncounted = !known
	page.Replay = b
}

// InGroup counts the messages that it takes of one group.
func (b replayButton) InGroup(g *advisedGroup) int64 { return g.Count + b.Held[g.ID] }

// ownPlacesWithoutOrigin returns the queue's own dead-letter queues from which letters wait that name no queue.
func ownPlacesWithoutOrigin(status *failures.Status, brokerName, queue string) (own []string) {
	sources := map[string][]string{}
	for _, b := range status.Backlogs {
		if b.Broker == brokerName && b.Queue != "" {
			sources[b.Place] = append(sources[b.Place], b.Queue)
		}
	}
	for _, b := range status.Backlogs {
		place := queues.FailureQueue{Name: b.Place, Role: queues.RoleDead, Sources: sources[b.Place]}
		if b.Broker == brokerName && b.Queue == "" && place.IsOwnOf(queue) {
			own = append(own, b.Place)
		}
	}
	return own
}

// filterWithOwnLetters names the queue twice, because a plan believes an unproven origin only if a part names only queues.
func filterWithOwnLetters(brokerName, queue string, own []string) failures.Filter {
	parts := []string{filter.Part("queue", queue)}
	for _, place := range own {
		parts = append(parts, filter.Part("place", place))
	}
	return failures.Filter("("+strings.Join(parts, " OR ")+")").And("queue", queue).And("queue", "").And("broker", brokerName)
}

// includesHeld is false by default for a program that has fixed its selection among the stored messages. It has listed
// those, and a released command then returns the held ones itself.
func includesHeld(rc *requestContext, r *failures.Request) bool {
	if rc.params.text("include_held") != "" {
		return rc.params.flag("include_held")
	}
	isFixed := r.Filter.Has("upto") || r.Filter.Has("place")
	return r.Kind == failures.Replay && (!rc.api || !isFixed)
}
