package failures

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/periodic"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/store"
)

// outcomeTracker finds out, for one broker, what becomes of replayed messages.
type outcomeTracker struct {
	*Broker
	store *Store
	tasks *periodicTasks

	receiptQueue string
	signalReady  func() // called once the receipt queue exists, or cannot be made now

	silences map[int64]*silenceWatch // by plan; only watchSilence uses it
}

func (o *outcomeTracker) collectTask() task {
	return task{name: "collecting receipts on " + o.Name, broker: o.Name}
}

func (o *outcomeTracker) collectReceipts(ctx context.Context) error {
	defer o.signalReady()
	defer time.AfterFunc(periodic.MaxRetryDelay, o.signalReady).Stop()
	return o.Driver.(broker.Collector).Collect(ctx, o.receiptQueue, batchLimits, func(ctx context.Context, receipts []broker.News) error {
		o.signalReady()
		return o.tasks.RetryUntilDone(ctx, o.collectTask(), func() error {
			resolved, err := o.withResolvedNames(ctx, receipts)
			if err != nil {
				return err
			}
			return o.recordReceipts(ctx, resolved)
		})
	})
}

// withResolvedNames adds a second receipt for each that spells its queue as the consumer's program does, such as
// shop/orders. A plan knows the queue by its resolved name, unless its author has typed the target.
func (o *outcomeTracker) withResolvedNames(ctx context.Context, receipts []broker.News) ([]broker.News, error) {
	all := slices.Clone(receipts)
	resolved := map[string]string{}
	for _, r := range receipts {
		if _, isKnown := resolved[r.Queue]; !isKnown {
			queue, err := resolve.Queue(ctx, o.Driver, r.Queue)
			if errors.Is(err, broker.ErrUnreachable) { // no other error may hold up the receipts behind this one
				return nil, err
			}
			resolved[r.Queue] = queue
		}
		if queue := resolved[r.Queue]; queue != r.Queue {
			r.Queue = queue
			all = append(all, r)
		}
	}
	return all, nil
}

func (o *outcomeTracker) recordReceipts(ctx context.Context, receipts []broker.News) error {
	if len(receipts) == 0 {
		return nil
	}
	all := make([]replayOutcome, len(receipts))
	for i, r := range receipts {
		all[i].News = r
	}
	return o.store.db.write(ctx, "recording receipts", func(t *tx) error {
		recordOutcomes(t, all)
		return nil
	})
}

const awaitingOutcome Filter = "state:sent state:retrying"

// perInboxFilters gives the queue of each inbox a filter of its own, so that a large plan elsewhere holds up no trial.
func (o *outcomeTracker) perInboxFilters() (filters []Filter) {
	for _, in := range o.Inboxes {
		filters = append(filters, awaitingOutcome.And("queue", in.Queue))
	}
	return filters
}

// inboxReader returns a task that asks the inboxes about the next page of each filter.
func (o *outcomeTracker) inboxReader(filters ...Filter) func(context.Context) error {
	next := make([]int64, len(filters))
	return func(ctx context.Context) (all error) {
		for i, f := range filters {
			page, err := o.store.Messages.List(ctx, f.And("broker", o.Name), Paging{next[i], batchLimits.Messages})
			next[i] = page.Next
			all = errors.Join(all, err)
			if len(page.Items) > 0 {
				all = errors.Join(all, o.readInboxes(ctx, page.Items))
			}
		}
		return all
	}
}

func (o *outcomeTracker) readInboxes(ctx context.Context, messages []Summary) error {
	ids := make([][]string, len(o.Inboxes))
	all := o.store.db.read(ctx, "reading message ids", func(t *tx) error {
		sent := groupByTarget(t, messages)
		for i, in := range o.Inboxes {
			var head []byte
			t.Each(`SELECT envelope FROM {messages} WHERE seq = ANY($1)`, sqlArgs{sent[t.queueNames().Queue(o.Name, in.Queue)]}, sqlArgs{&head}, func() {
				ids[i] = append(ids[i], decodeEnvelope(head, nil).Message.ID)
			})
		}
		return nil
	})
	for i, in := range o.Inboxes {
		all = errors.Join(all, o.queryInbox(ctx, in, ids[i]))
	}
	return all
}

// groupByTarget sorts messages by the queue to which they were last replayed.
func groupByTarget(t *tx, messages []Summary) map[string][]int64 {
	var seqs []int64
	for _, m := range messages {
		seqs = append(seqs, m.Number)
	}
	byPlan, sent := map[int64][]int64{}, map[string][]int64{}
	for _, m := range loadStates(t, seqs) {
		byPlan[m.plan] = append(byPlan[m.plan], m.seq)
	}
	for id, some := range byPlan {
		if p, err := findPlan(t, id); err == nil && p.Kind == Replay {
			for _, it := range p.itemsAt(t, some) {
				target := p.Targets[it.target]
				queue := t.queueNames().Queue(target.Broker, target.Queue)
				sent[queue] = append(sent[queue], it.seq)
			}
		}
	}
	return sent
}

func (o *outcomeTracker) queryInbox(ctx context.Context, in Inbox, ids []string) error {
	var receipts []broker.News
	for _, id := range ids {
		record, err := in.Records.Handled(ctx, in.Consumer, store.Text(id))
		if err != nil && !errors.Is(err, store.ErrNotFound) {
			return fmt.Errorf("the inbox of %s: %w", in.Consumer, err)
		}
		if record.Replay != "" {
			receipts = append(receipts, broker.News{Copy: record.Replay, Queue: in.Queue, Fate: broker.FateDone.String()})
		}
	}
	return o.recordReceipts(ctx, receipts)
}

// pollTargetQueues polls the queues whose status a preview or a trial needs.
func (o *outcomeTracker) pollTargetQueues(ctx context.Context) error {
	due := map[string]Target{}
	var began time.Time
	err := o.store.db.read(ctx, "looking for plans", func(t *tx) error {
		began = t.Now
		for _, p := range openPlans(t) {
			for i, target := range withQueueStatus(t, p.Targets) {
				if target.Broker == o.Name && p.needsQueuePoll(t, i, target.Seen.At) {
					due[target.Queue] = target
				}
			}
		}
		return nil
	})
	for _, target := range due {
		seen, _ := o.pollQueue(ctx, target.Queue) // Trouble has the error
		err = o.store.db.write(ctx, "recording a check of a queue", func(t *tx) error {
			updateQueueStatus(t, target, func(s *Sighting) {
				seen.At = began
				seen.Release = s.Release
				seen.ReleaseAt = s.ReleaseAt
				seen.EmptyAt = seen.emptyAt(s.EmptyAt)
				*s = seen
			})
			return nil
		})
		if err != nil {
			break
		}
	}
	return err
}

func (p *planRecord) needsQueuePoll(t *tx, target int, last time.Time) bool {
	switch {
	case p.Kind != Replay:
		return false
	case p.Stage == Trying, p.Stage == Running && p.Retry != nil && p.Cursor >= p.Last:
		return p.Trial.Targets[target] && (!last.After(p.Trial.SentAt) || t.Now.Sub(last) > time.Second)
	}
	return oneOf(p.Stage, Ready, Asked, Paused, Stopped) && (last.Before(p.ChangedAt) || t.Now.Sub(last) > time.Minute)
}

func (b *Broker) pollQueue(ctx context.Context, queue string) (Sighting, error) {
	ctx, cancel := context.WithTimeout(ctx, periodic.MaxRetryDelay)
	defer cancel()
	rules := b.Rules
	if rules == nil && b.Limits != nil { // they are not unknown: addSentences has them
		rules = func(context.Context, string) QueueRules { return QueueRules{} }
	}
	t, err := queues.Gather(ctx, b.unwrapped(), rules, queue)
	if err != nil {
		return Sighting{Trouble: sanitize(err.Error(), maxLine)}, err
	}
	seen := Sighting{Trouble: sanitize(t.Unread, maxLine), Consumers: t.Consumers, Ready: t.Ready, Detour: t.Detour, Redelivers: t.Redelivers, Rules: t.Rules}
	seen.addSentences(ctx, b, queue)
	return seen, nil
}
