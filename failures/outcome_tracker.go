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

// outcomeTracker is the part of a server that finds out what becomes of the messages that were replayed on one broker.
// This file collects receipts: the messages in which Holdfast's consumers report on each copy. The tracker also reads
// inboxes, polls the target queues, and watches for silence.
type outcomeTracker struct {
	*Broker
	store *Store
	tasks *periodicTasks

	receiptQueue string

	// signalReady lets the server start plans. It is called once the receipt queue exists, or cannot be made for now.
	// Further calls do nothing.
	signalReady func()

	silences map[int64]*silenceWatch // by plan; only watchSilence uses it
}

func (o *outcomeTracker) collectTask() task {
	return task{name: "collecting receipts on " + o.Name, broker: o.Name}
}

// collectReceipts records the receipts from the broker, until ctx ends or the broker fails.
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

// withResolvedNames adds a second receipt, with the driver's name of the queue, for each one that spells its queue in
// another way, such as shop/orders. A receipt only counts if it names the plan's target. That is the driver's name,
// unless the plan's author has typed the target, so both are kept.
func (o *outcomeTracker) withResolvedNames(ctx context.Context, receipts []broker.News) ([]broker.News, error) {
	all := slices.Clone(receipts)
	resolved := map[string]string{}
	for _, r := range receipts {
		if _, isKnown := resolved[r.Queue]; !isKnown {
			queue, err := resolve.Queue(ctx, o.Driver, r.Queue)
			if errors.Is(err, broker.ErrUnreachable) { // any other error could last, and would block all later receipts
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

// awaitingOutcome selects the replayed messages that have no final outcome yet.
const awaitingOutcome Filter = "state:sent state:retrying"

// perInboxFilters returns a filter for the queue of each inbox. With one filter for all, a large plan in one queue
// would hold up the trial in another.
func (o *outcomeTracker) perInboxFilters() (filters []Filter) {
	for _, in := range o.Inboxes {
		filters = append(filters, awaitingOutcome.And("queue", in.Queue))
	}
	return filters
}

// inboxReader returns a task for a server to repeat. Each run asks the inboxes about the next page of the messages of
// each filter, and starts over after the last page.
func (o *outcomeTracker) inboxReader(filters ...Filter) func(context.Context) error {
	next := make([]int64, len(filters))
	return func(ctx context.Context) (errs error) {
		for i, f := range filters {
			page, err := o.store.Messages.List(ctx, f.And("broker", o.Name), Paging{next[i], batchLimits.Messages})
			next[i] = page.Next
			errs = errors.Join(errs, err)
			if len(page.Items) > 0 {
				errs = errors.Join(errs, o.readInboxes(ctx, page.Items))
			}
		}
		return errs
	}
}

// readInboxes looks up each message in the inbox of the queue to which it was replayed.
func (o *outcomeTracker) readInboxes(ctx context.Context, messages []Summary) error {
	ids := make([][]string, len(o.Inboxes)) // the message ids to look up, for each inbox
	errs := o.store.db.read(ctx, "reading message ids", func(t *tx) error {
		sent := groupByTarget(t, messages)
		for i, inbox := range o.Inboxes {
			var head []byte
			t.Each(`SELECT envelope FROM {messages} WHERE seq = ANY($1)`, sqlArgs{sent[t.queueNames().Queue(o.Name, inbox.Queue)]}, sqlArgs{&head}, func() {
				ids[i] = append(ids[i], decodeEnvelope(head, nil).Message.ID)
			})
		}
		return nil
	})
	for i, inbox := range o.Inboxes {
		errs = errors.Join(errs, o.queryInbox(ctx, inbox, ids[i]))
	}
	return errs
}

// groupByTarget returns the numbers of the messages by the queue to which they were last replayed, in the driver's
// spelling.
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

// queryInbox records a success for each message id that the inbox has from a replayed copy.
func (o *outcomeTracker) queryInbox(ctx context.Context, inbox Inbox, ids []string) error {
	var receipts []broker.News
	for _, id := range ids {
		record, err := inbox.Records.Handled(ctx, inbox.Consumer, store.Text(id))
		if err != nil && !errors.Is(err, store.ErrNotFound) {
			return fmt.Errorf("the inbox of %s: %w", inbox.Consumer, err)
		}
		if record.Replay != "" {
			receipts = append(receipts, broker.News{Copy: record.Replay, Queue: inbox.Queue, Fate: broker.FateDone.String()})
		}
	}
	return o.recordReceipts(ctx, receipts)
}

// pollTargetQueues polls those queues of this broker whose status a preview or a trial needs, and stores the results.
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
			updateQueueStatus(t, target, func(stored *Sighting) {
				seen.At = began               // by the database's clock, and no later than the poll
				seen.Release = stored.Release // it comes from receipts, not from polls
				seen.ReleaseAt = stored.ReleaseAt
				seen.EmptyAt = seen.emptyAt(stored.EmptyAt)
				*stored = seen
			})
			return nil
		})
		if err != nil {
			break
		}
	}
	return err
}

// needsQueuePoll reports whether the target with this index is due for a poll. A trial needs one after its last send,
// and then each second. The preview of a plan that does not run needs one after each change of stage, and then each
// minute.
func (p *planRecord) needsQueuePoll(t *tx, target int, lastPoll time.Time) bool {
	switch {
	case p.Kind != Replay:
		return false
	case p.Stage == Trying, p.Stage == Running && p.Retry != nil && p.Cursor >= p.Last:
		return p.Trial.Targets[target] && (!lastPoll.After(p.Trial.SentAt) || t.Now.Sub(lastPoll) > time.Second)
	}
	return oneOf(p.Stage, Ready, Asked, Paused, Stopped) && (lastPoll.Before(p.ChangedAt) || t.Now.Sub(lastPoll) > time.Minute)
}

// pollQueue asks the broker for the counts and the rules of a queue. An error is also in the result's Trouble. The
// caller sets At.
func (b *Broker) pollQueue(ctx context.Context, queue string) (Sighting, error) {
	ctx, cancel := context.WithTimeout(ctx, periodic.MaxRetryDelay)
	defer cancel()
	rules := b.Rules
	if rules == nil && b.Limits != nil { // nil would mean that the limits are unknown, but addSentences adds them
		rules = func(context.Context, string) QueueRules { return QueueRules{} }
	}
	facts, err := queues.Gather(ctx, b.unwrapped(), rules, queue)
	if err != nil {
		return Sighting{Trouble: sanitize(err.Error(), maxLine)}, err
	}
	seen := Sighting{Trouble: sanitize(facts.Unread, maxLine), Consumers: facts.Consumers, Ready: facts.Ready, Detour: facts.Detour, Redelivers: facts.Redelivers, Rules: facts.Rules}
	seen.addSentences(ctx, b, queue)
	return seen, nil
}
