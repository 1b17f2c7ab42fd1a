package contents

import (
	"context"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// maxBytesAhead bounds the bodies that wait in memory. A queue that does not fit is read when its turn comes.
const maxBytesAhead = 128 << 20

// ReadAhead has the counts and the messages of many queues, for a list that goes through them one at a time. It hands
// out each once, and is for one goroutine. The zero value has none.
type ReadAhead struct {
	counts map[string]*aheadQueue
	scans  map[string]*aheadQueue
	limit  int
}

type aheadQueue struct {
	depth  broker.Depth
	source readcost.Source
	err    error

	scanned    bool
	exhaustive bool
	messages   []*broker.Stored
	sum        broker.Sifted
}

// NewReadAhead counts several queues at once. It also reads up to limit messages of each, or all for 0, where that needs
// nobody's consent. It changes no message.
func NewReadAhead(ctx context.Context, driver broker.Sifter, all []queues.FailureQueue, limit int) ReadAhead {
	var bytes atomic.Int64
	found := AtOnce(all, func(listed queues.FailureQueue) *aheadQueue {
		q, err := readcost.Inspect(ctx, driver, listed.Name)
		ahead := &aheadQueue{depth: q.Depth, source: q.Source(), err: err}
		if err != nil {
			return ahead
		}
		if q.Approximate && q.Consumers == 0 && q.Cost(ctx, listed.ReadKind()).AllowsExtraRead() {
			ahead.scan(ctx, driver, listed.Name, limit, &bytes)
		}
		return ahead
	})
	r := ReadAhead{counts: map[string]*aheadQueue{}, scans: map[string]*aheadQueue{}, limit: limit}
	for i, ahead := range found {
		r.counts[all[i].Name] = ahead
		if ahead.scanned {
			r.scans[all[i].Name] = ahead
		}
	}
	return r
}

// scan keeps nothing of a read that has failed or was cut short. The list then repeats it, and reports any error.
func (a *aheadQueue) scan(ctx context.Context, driver broker.Sifter, queue string, limit int, bytes *atomic.Int64) {
	var messages []*broker.Stored
	fits := true
	options := broker.SiftOptions{Limit: limit, Exhaustive: func() { a.exhaustive = true }}
	sum, err := driver.Sift(ctx, queue, options, func(_ context.Context, m *broker.Stored) (broker.Action, error) {
		fits = bytes.Add(int64(len(m.Message.Body))) <= maxBytesAhead
		if !fits {
			return broker.Action{Verb: broker.VerbStop}, nil
		}
		messages = append(messages, m)
		return broker.Action{Verb: broker.VerbKeep}, nil
	})
	if err == nil && fits {
		a.scanned = true
		a.messages = messages
		a.sum = sum
	}
}

// Depth is that of driver, unless the queue was counted ahead.
func (r ReadAhead) Depth(ctx context.Context, driver broker.Sifter, queue string) (broker.Depth, error) {
	ahead := r.counts[queue]
	if ahead == nil {
		return driver.Depth(ctx, queue)
	}
	delete(r.counts, queue)
	readcost.Supply(ctx, queue, ahead.source)
	return ahead.depth, ahead.err
}

// Sift is that of driver, unless the queue was read ahead with the same limit. pick must then keep each message.
func (r ReadAhead) Sift(
	ctx context.Context, driver broker.Sifter, queue string, o broker.SiftOptions, pick func(context.Context, *broker.Stored) (broker.Action, error),
) (sum broker.Sifted, err error) {
	ahead := r.scans[queue]
	if ahead == nil || o.Limit != r.limit {
		return driver.Sift(ctx, queue, o, pick)
	}
	delete(r.scans, queue)
	if ahead.exhaustive {
		sift.ReportExhaustive(o)
	}
	for _, m := range ahead.messages {
		action, err := pick(ctx, m)
		sum.Seen++
		sum.Kept++
		switch {
		case err != nil, action.Verb == broker.VerbStop:
			return sum, err
		case action.Verb != broker.VerbKeep:
			return sum, broker.ErrUnsupported
		}
	}
	return ahead.sum, nil
}
