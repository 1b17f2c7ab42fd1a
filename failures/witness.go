package failures

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/store"
)

// witness finds out, for one broker, what becomes of replayed messages.
type witness struct {
	*Broker
	store  *Store
	chores *chores

	box   string
	tried func() // called once the box exists, or cannot be made now
}

func (w *witness) collecting() string { return "collecting receipts on " + w.Name }

func (w *witness) collect(ctx context.Context) error {
	defer w.tried()
	defer time.AfterFunc(longestPause, w.tried).Stop()
	return w.Driver.(broker.Collector).Collect(ctx, w.box, batch, func(ctx context.Context, receipts []broker.News) error {
		w.tried()
		return w.chores.insist(ctx, w.collecting(), func() error { return w.tell(ctx, receipts) })
	})
}

func (w *witness) tell(ctx context.Context, receipts []broker.News) error {
	if len(receipts) == 0 {
		return nil
	}
	all := make([]news, len(receipts))
	for i, r := range receipts {
		all[i].News = r
	}
	return w.store.db.write(ctx, "recording receipts", func(t *tx) error {
		hear(t, all)
		return nil
	})
}

const justSent Filter = "state:sent state:retrying"

// urgent gives the queue of each inbox a filter of its own, so that a large plan elsewhere holds up no trial.
func (w *witness) urgent() (filters []Filter) {
	for _, in := range w.Inboxes {
		filters = append(filters, justSent.And("queue", in.Queue))
	}
	return filters
}

// inboxReader returns a chore that asks the inboxes about the next page of each filter.
func (w *witness) inboxReader(filters ...Filter) func(context.Context) error {
	next := make([]int64, len(filters))
	return func(ctx context.Context) (all error) {
		for i, f := range filters {
			page, err := w.store.Messages.List(ctx, f.And("broker", w.Name), Paging{next[i], batch.Messages})
			if next[i], all = page.Next, errors.Join(all, err); len(page.Items) > 0 {
				all = errors.Join(all, w.readInboxes(ctx, page.Items))
			}
		}
		return all
	}
}

func (w *witness) readInboxes(ctx context.Context, messages []Summary) error {
	ids := make([][]string, len(w.Inboxes))
	all := w.store.db.read(ctx, "reading message ids", func(t *tx) error {
		sent := byTarget(t, messages)
		for i, in := range w.Inboxes {
			var head []byte
			t.Each(`SELECT envelope FROM {messages} WHERE seq = ANY($1)`, list{sent[in.Queue]}, list{&head}, func() {
				ids[i] = append(ids[i], unpack(head, nil).Message.ID)
			})
		}
		return nil
	})
	for i, in := range w.Inboxes {
		all = errors.Join(all, w.ask(ctx, in, ids[i]))
	}
	return all
}

// byTarget sorts messages by the queue to which they were last replayed.
func byTarget(t *tx, messages []Summary) map[string][]int64 {
	var seqs []int64
	for _, m := range messages {
		seqs = append(seqs, m.Number)
	}
	byPlan, sent := map[int64][]int64{}, map[string][]int64{}
	for _, m := range standings(t, seqs) {
		byPlan[m.plan] = append(byPlan[m.plan], m.seq)
	}
	for id, some := range byPlan {
		if p, err := findPlan(t, id); err == nil && p.Kind == Replay {
			for _, it := range p.itemsAt(t, some) {
				queue := p.Targets[it.target].Queue
				sent[queue] = append(sent[queue], it.seq)
			}
		}
	}
	return sent
}

func (w *witness) ask(ctx context.Context, in Inbox, ids []string) error {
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
	return w.tell(ctx, receipts)
}

// look looks at the queues about which a preview or a trial needs to know.
func (w *witness) look(ctx context.Context) error {
	due := map[string]Target{}
	var began time.Time
	err := w.store.db.read(ctx, "looking for plans", func(t *tx) error {
		began = t.now
		for _, p := range openPlans(t) {
			for i, target := range withSightings(t, p.Targets) {
				if target.Broker == w.Name && p.needsLook(t, i, target.Seen.At) {
					due[target.Queue] = target
				}
			}
		}
		return nil
	})
	for _, target := range due {
		seen := w.lookAt(ctx, target.Queue)
		err = w.store.db.write(ctx, "recording a look at a queue", func(t *tx) error {
			changeSighting(t, target, func(s *Sighting) {
				seen.At, seen.Release, seen.ReleaseAt = began, s.Release, s.ReleaseAt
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

func (p *plan) needsLook(t *tx, target int, last time.Time) bool {
	switch {
	case p.Kind != Replay:
		return false
	case p.Stage == Trying:
		return p.Trial.Targets[target] && (!last.After(p.Trial.SentAt) || t.now.Sub(last) > time.Second)
	}
	return oneOf(p.Stage, Ready, Asked, Paused, Stopped) && (last.Before(p.ChangedAt) || t.now.Sub(last) > time.Minute)
}

func (w *witness) lookAt(ctx context.Context, queue string) Sighting {
	ctx, cancel := context.WithTimeout(ctx, longestPause)
	defer cancel()
	depth, err := w.Driver.Depth(ctx, queue)
	if errors.Is(err, broker.ErrUnsupported) {
		depth.Blind, depth.Messages = true, -1
	} else if err != nil {
		return Sighting{Trouble: clean(err.Error(), maxLine)}
	}
	seen := Sighting{Consumers: depth.Consumers, Ready: depth.Messages, Detour: depth.Detour, Redelivers: depth.Redelivers}
	if depth.Blind {
		seen.Consumers = -1
	}
	if w.Limits != nil {
		seen.Limits = w.Limits(ctx, queue)
	}
	if depth.Keeps > 0 && !seen.expires() {
		seen.Limits = append(seen.Limits, expiryLimit+period(depth.Keeps))
	}
	return seen
}
