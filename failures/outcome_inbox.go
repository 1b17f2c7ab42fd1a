package failures

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/store"
)

// If no receipt comes for a replayed message, the consumer's [Inbox] can still show that the copy has succeeded. This
// section looks there for the messages that await an outcome.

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
	nextPage := make([]int64, len(filters))
	return func(ctx context.Context) (errs error) {
		for i, f := range filters {
			page, err := o.store.Messages.List(ctx, f.And("broker", o.Name), Paging{From: nextPage[i], Size: batchLimits.Messages})
			nextPage[i] = page.Next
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
			seqs := sent[t.queueNames().Queue(o.Name, inbox.Queue)]
			var encodedEnvelope []byte
			t.Each(`SELECT envelope FROM {messages} WHERE seq = ANY($1)`, sqlArgs{seqs}, sqlArgs{&encodedEnvelope}, func() {
				ids[i] = append(ids[i], decodeEnvelope(encodedEnvelope, nil).Message.ID)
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
	byPlan := map[int64][]int64{}
	for _, m := range loadStates(t, seqs) {
		byPlan[m.plan] = append(byPlan[m.plan], m.seq)
	}
	sent := map[string][]int64{}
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
		if record.Replay != "" { // the replay id of the copy that was processed
			receipts = append(receipts, broker.News{Copy: record.Replay, Queue: inbox.Queue, Fate: broker.FateDone.String()})
		}
	}
	return o.recordReceipts(ctx, receipts)
}
