package gcppubsub

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"

	"github.com/holdfast-mq/holdfast/broker"
)

const (
	// scanWindow and maxCount limit how many messages are pulled at once to scan and to count.
	scanWindow = 1000
	maxCount   = 10_000

	// scanWindowBytes bounds it in memory.
	scanWindowBytes = 64 << 20

	// maxRepeats is how many pulls in a row may bring only messages that are unacknowledged already.
	maxRepeats = 5
)

// leasedMessages pulls the messages of a subscription, renews their leases during a scan or drain, and finally releases those
// that were not removed.
type leasedMessages struct {
	conn      *conn
	path      string
	limit     int
	countOnly bool // the messages are counted and not kept
	rounds    int
	more      bool // the last round ended at a bound

	quit       context.CancelFunc
	goroutines sync.WaitGroup

	mu        sync.Mutex
	list      []*pubsubpb.ReceivedMessage
	expiresAt map[*pubsubpb.ReceivedMessage]time.Time // when it may be somebody else's
	byID      map[string]*pubsubpb.ReceivedMessage
}

func (c *conn) newLeasedMessages(ctx context.Context, path string, most int, bare bool) *leasedMessages {
	g := &leasedMessages{
		conn: c, path: path, limit: most, countOnly: bare,
		expiresAt: map[*pubsubpb.ReceivedMessage]time.Time{}, byID: map[string]*pubsubpb.ReceivedMessage{},
	}
	// A pick may outlast the scan's context, and must keep its leases.
	ctx, g.quit = context.WithCancel(context.WithoutCancel(ctx))
	g.goroutines.Go(func() { g.renewLoop(ctx) })
	return g
}

// nextWindow pulls the available messages, up to a limit, and returns them in publish order.
func (g *leasedMessages) nextWindow(ctx context.Context) ([]*pubsubpb.ReceivedMessage, error) {
	g.rounds++
	g.more = true
	var all []*pubsubpb.ReceivedMessage
	for size, repeats := 0, 0; len(all) < g.limit && size < scanWindowBytes; {
		bounded, cancel := g.conn.withTimeout(ctx)
		began := time.Now()
		list, err := g.conn.pull(bounded, g.path, min(g.limit-len(all), maxPullBatch), true)
		cancel()
		if err != nil {
			return nil, classify("scan "+g.path, "pubsub.subscriptions.consume", err)
		}
		if len(list) == 0 {
			g.more = false
			break
		}
		if list = g.add(list, began); len(list) > 0 {
			repeats = 0
		} else if repeats++; repeats > maxRepeats {
			return nil, fmt.Errorf("gcppubsub: scan %s: %w: messages take longer to arrive than their leases last; use a faster connection",
				g.path, broker.ErrUnreachable)
		}
		for _, m := range list {
			if g.countOnly {
				m.Message = nil
			}
			size += len(m.GetMessage().GetData())
		}
		all = append(all, list...)
	}
	slices.SortStableFunc(all, byPublishTime)
	return all, nil
}

func byPublishTime(a, b *pubsubpb.ReceivedMessage) int {
	return a.GetMessage().GetPublishTime().AsTime().Compare(b.GetMessage().GetPublishTime().AsTime())
}

// add tracks messages, and returns those that are new. A message comes again if its lease ended during a slow pull.
// That only renews the first one, or a scan would show and copy it twice.
func (g *leasedMessages) add(list []*pubsubpb.ReceivedMessage, since time.Time) (added []*pubsubpb.ReceivedMessage) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, m := range list {
		id := m.GetMessage().GetMessageId()
		if first := g.byID[id]; first != nil {
			first.AckId, m = m.GetAckId(), first
		} else {
			g.byID[id], added = m, append(added, m)
		}
		g.expiresAt[m] = since.Add(ownAckDeadline)
	}
	g.list = append(g.list, added...)
	return added
}

// stillLeased reports whether a message's lease still holds. After a stall longer than a lease, another consumer may have taken
// and settled it.
func (g *leasedMessages) stillLeased(m *pubsubpb.ReceivedMessage) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return time.Now().Before(g.expiresAt[m])
}

// remove acknowledges messages, and returns how many were confirmed. Without a response the outcome is unknown.
func (g *leasedMessages) remove(list []*pubsubpb.ReceivedMessage) (gone int, err error) {
	ids := make([]string, len(list))
	for i, m := range list {
		ids[i] = m.GetAckId()
	}
	ask := func(ids []string) map[string]error { return g.conn.acknowledge(g.path, ids) }
	failed := g.conn.retryFailedIDs(ask(ids), time.Now().Add(ownAckDeadline/2), ask)
	g.forget(slices.DeleteFunc(slices.Clone(list), func(m *pubsubpb.ReceivedMessage) bool { return failed[m.GetAckId()] != nil }))
	for _, why := range failed { // one error stands for all
		err = fmt.Errorf("gcppubsub: %d originals were not removed and come again: %w: %w", len(failed), broker.ErrUnknown, why)
		break
	}
	return len(list) - len(failed), err
}

func (g *leasedMessages) forget(list []*pubsubpb.ReceivedMessage) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, m := range list {
		delete(g.expiresAt, m)
	}
	g.list = slices.DeleteFunc(g.list, func(m *pubsubpb.ReceivedMessage) bool { return g.expiresAt[m].IsZero() })
	maps.DeleteFunc(g.byID, func(_ string, m *pubsubpb.ReceivedMessage) bool { return g.expiresAt[m].IsZero() })
}

// setLeases changes only the leases that we still hold. Otherwise it could take a message from another consumer.
func (g *leasedMessages) setLeases(ctx context.Context, d time.Duration) {
	began := time.Now()
	var ids []string
	g.mu.Lock()
	mine := slices.DeleteFunc(slices.Clone(g.list), func(m *pubsubpb.ReceivedMessage) bool { return !began.Before(g.expiresAt[m]) })
	for _, m := range mine {
		ids = append(ids, m.GetAckId())
	}
	g.mu.Unlock()
	failed := g.conn.modifyAckDeadline(ctx, g.path, ids, int32(d/time.Second))
	answered := time.Now() // a lease that ended before now may have passed to another consumer
	g.mu.Lock()
	defer g.mu.Unlock()
	for i, m := range mine {
		if ids[i] == m.GetAckId() && failed[ids[i]] == nil && answered.Before(g.expiresAt[m]) {
			g.expiresAt[m] = began.Add(d)
		}
	}
}

func (g *leasedMessages) renewLoop(ctx context.Context) {
	tick := time.NewTicker(ownAckDeadline / 3)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			g.setLeases(ctx, ownAckDeadline)
		case <-ctx.Done():
			return
		}
	}
}

// releaseAll releases what is left, in the order in which it was taken.
func (g *leasedMessages) releaseAll() {
	g.quit()
	g.goroutines.Wait()
	g.setLeases(context.Background(), 0)
}
