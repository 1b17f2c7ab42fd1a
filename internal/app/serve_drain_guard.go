package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

const (
	// topologyTimeout bounds a request to the management API, and topologyCacheTTL is how long all queues share its
	// answer.
	topologyTimeout, topologyCacheTTL = 10 * time.Second, 30 * time.Second

	// checkSampleSize is how many messages --check browses.
	checkSampleSize = 10

	// nearSQSLimitBytes is the size in bytes from which SQS may have had no room for failure headers on a parked copy.
	nearSQSLimitBytes = 250 << 10
)

// drainGuard keeps the failure store from taking live work out of the queues of one broker.
type drainGuard struct {
	served *ServedBroker
	broker Broker
	driver failures.Driver
	logger *slog.Logger

	// stopped has an error for each queue that has shown a live message. It lasts as long as the process, because
	// each new try would count towards that message's delivery limit.
	stopped *sync.Map

	mu        sync.Mutex
	known     *queues.Catalog
	fetchedAt time.Time
}

// checkIngest returns the refusal of [queues.Check], with the way on.
func checkIngest(q queues.FailureQueue, recorded bool) error {
	if err := queues.CheckTaking(q, recorded); err != nil {
		return fmt.Errorf("%w: serve takes nothing out of %w. Check the name. "+
			"If all its messages have failed, list it under unchecked_dead_letters", broker.ErrConfig, err)
	}
	return nil
}

func containsQueue(list []Named, queue string) bool {
	return slices.ContainsFunc(list, func(q Named) bool { return q.Name == queue })
}

// drain is [failures.Broker.Drain].
func (g *drainGuard) drain(ctx context.Context, queue string, most broker.Batch, keep func(context.Context, []*broker.Stored) error) error {
	stopped, _ := g.stopped.Load(queue)
	if err, is := stopped.(error); is && !containsQueue(g.served.Unchecked, queue) {
		return err
	}
	others := g.watchConsumers(queue)
	for {
		q, err := g.admit(ctx, others)
		if err == nil {
			err = g.drainChecked(ctx, q, others, most, keep)
		}
		if !errors.Is(err, errUnknownConsumer) {
			return err
		}
		g.logger.Warn("holdfast: leaving a queue to its other consumer, which may be a service or a second serve", "broker", g.served.Name, "queue", queue)
		if err := others.standBy(ctx); err != nil {
			return err
		}
	}
}

// refused returns the queues in which it has found live work, and that it would refuse again.
func (g *drainGuard) refused() (names []string) {
	for key := range g.stopped.Range {
		if queue, _ := key.(string); !containsQueue(g.served.Unchecked, queue) {
			names = append(names, queue)
		}
	}
	slices.Sort(names)
	return names
}

// drainChecked checks again before each batch, because a service may come back at any time.
func (g *drainGuard) drainChecked(
	ctx context.Context, q queues.FailureQueue, others *consumerWatch, most broker.Batch, keep func(context.Context, []*broker.Stored) error,
) error {
	needsMark := true
	if q.Evidence.NeedsRecord() {
		marked, unknown := g.driver.Drained(ctx, q.Name)
		needsMark = marked || unknown != nil
	}
	var refusal error
	err := g.driver.Drain(ctx, q.Name, most, func(ctx context.Context, batch []*broker.Stored) error {
		refusal = cmp.Or(others.beforeBatch(ctx), g.checkBatch(q, batch))
		if refusal != nil {
			return refusal
		}
		needsMark = true
		return keep(ctx, batch)
	})
	if refusal != nil && !needsMark && !errors.Is(refusal, errUnknownConsumer) { // the mark would say that a store has its messages
		err = errors.Join(err, g.driver.Undrain(ctx, q.Name))
	}
	return err
}

func (g *drainGuard) checkBatch(q queues.FailureQueue, batch []*broker.Stored) error {
	if !q.Evidence.NeedsRecord() {
		return nil
	}
	for _, m := range batch {
		if err := g.checkMessage(q, m); err != nil {
			g.stopped.Store(q.Name, err)
			return err
		}
	}
	return nil
}

// check is for --check. It browses messages only where that does not count as a delivery.
func (g *drainGuard) check(ctx context.Context, queue string, say func(string, ...any)) error {
	q, err := g.admit(ctx, g.watchConsumers(queue))
	if errors.Is(err, errUnknownConsumer) {
		say("%s has a consumer, which may be a serve: this one will wait until it has gone", queue)
		return nil
	}
	if err != nil || !q.Evidence.NeedsRecord() {
		return err
	}
	if depth, err := readcost.Inspect(ctx, g.driver, queue); err == nil && depth.Messages > 0 && depth.Cost(ctx, readcost.AnyQueue).LeavesNoTrace() {
		_, err := g.broker.Sift(ctx, queue, broker.SiftOptions{Limit: min(checkSampleSize, depth.Messages)}, func(_ context.Context, m *broker.Stored) (broker.Action, error) {
			return broker.Action{}, g.checkMessage(q, m)
		})
		if !errors.Is(err, broker.ErrUnsupported) {
			return err
		}
	}
	if g.served.isDeadLetters(queue) {
		say("nothing shows that %s is a dead-letter queue: serve will stop at the first message there that has no record of a failure", queue)
	}
	return nil
}

// admit describes a queue, and fails if it has live work.
func (g *drainGuard) admit(ctx context.Context, others *consumerWatch) (queues.FailureQueue, error) {
	q := queues.FailureQueue{Broker: g.served.Name, Name: others.queue, Evidence: queues.EvidenceOurs}
	switch {
	case containsQueue(g.served.Unchecked, q.Name):
		q.Evidence = queues.EvidenceStated
	case g.served.isDeadLetters(q.Name):
		q = g.catalog().Describe(ctx, q.Name)
		q.Live = cmp.Or(q.Live, q.InUse)
		q = q.Chosen()
	case g.served.isMatched(q.Name):
		q.Evidence = queues.EvidenceName // nobody has named it, and a work queue may be called cars.parked
	case strings.HasSuffix(strings.TrimSuffix(q.Name, ".fifo"), "-parked"):
		q.Evidence = queues.EvidenceName // SQS and Pub/Sub name parked queues so, and would not show a neighbour's consumers
	}
	if err := checkIngest(q, true); err != nil {
		return q, err
	}
	return q, others.beforeAttach(ctx)
}

// reportLeftOut is for --check. It names the failure queues of the served sources that serve does not drain.
func (g *drainGuard) reportLeftOut(ctx context.Context, drained []string, say func(string, ...any)) (reported []string) {
	for _, source := range g.served.Queues {
		l := g.catalog().Of(ctx, source.Name)
		g.catalog().Search(ctx, &l)
		for _, q := range l.Kept() {
			if l.Source != "" && q.Role == queues.RoleDead && !slices.Contains(drained, q.Name) && (!q.Doubtful() || g.catalog().HasOnlyFailures(ctx, q)) {
				say("warning: serve leaves the dead letters of %s in %s: to take them, list that queue under dead_letters", source.Name, q.Name)
				reported = append(reported, q.Name)
			}
		}
	}
	return reported
}

func (g *drainGuard) catalog() *queues.Catalog {
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(g.fetchedAt) > topologyCacheTTL {
		g.known = g.newCatalog()
		g.fetchedAt = time.Now()
	}
	return g.known
}

func (g *drainGuard) newCatalog() *queues.Catalog { return g.served.catalog(g.broker, topologyTimeout) }

// useCatalog replaces the cached catalog, which may not have the queues that a scan has just found.
func (g *drainGuard) useCatalog(c *queues.Catalog) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.known = c
	g.fetchedAt = time.Now()
}

func (g *drainGuard) checkMessage(q queues.FailureQueue, m *broker.Stored) error {
	parked := !g.served.isDeadLetters(q.Name)
	return checkIngest(q, HasFailureRecord(m) || parked && (m.Capture != nil || m.CaptureErr != nil || len(m.Message.Body) >= nearSQSLimitBytes))
}
