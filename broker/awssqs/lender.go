package awssqs

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/lease"
)

const (
	// longestHidden is the longest that SQS hides a message, counted from its receive.
	longestHidden = 12 * time.Hour

	// wallMargin allows for request latency: an extension past longestHidden is an error.
	wallMargin = 2 * time.Second

	// ackTimeout bounds a request that settles messages.
	ackTimeout = 5 * time.Second

	// giveBackTime bounds a background request that changes visibility timeouts.
	giveBackTime = 5 * time.Second
)

// lender lends the messages of one queue. Package lease decides when to act; lender makes the calls.
type lender struct {
	broker *Broker
	client *client
	sub    broker.Subscription
	source found
	hold   *returner
	room   int // the largest held copy that can still come back
	loans  *lease.Session[*letter]

	acks   *batcher[ended]
	hides  *batcher[ended]
	copies map[string]*batcher[copied] // by the queue that they go to
}

type loan = lease.Loan[*letter]

// ended is a loan whose settlement waits for a batch.
type ended struct {
	loan    *loan
	seconds int32 // until it is shown again
	done    func(error)
}

func newLender(b *Broker, sub broker.Subscription, f found, urls map[string]string) *lender {
	l := &lender{broker: b, client: b.client, sub: sub, source: f, copies: map[string]*batcher[copied]{}}
	most := maxBatch
	if f.fifo {
		most = b.conf.GroupBatch
	}
	l.loans = lease.Open(l, sub, lease.Terms{
		Driver: "awssqs", Lease: b.conf.Lease, Most: most, Longest: longestHidden, Wall: true,
		Why: fmt.Sprintf("SQS hides a message for %v at most after it was received", longestHidden),
		Capabilities: broker.Capabilities{
			Broker: "Amazon SQS", Delay: true, Hold: true, Stamp: true, Counts: true, Attempts: true, NativeLimit: f.limit,
		},
	}, func() { b.remove(l) })
	l.acks = &batcher[ended]{send: l.acknowledge}
	l.hides = &batcher[ended]{send: l.changeVisibility}
	for queue, url := range urls {
		l.copies[queue] = &batcher[copied]{send: func(batch []copied) { l.send(url, batch) }, weigh: copied.size}
	}
	hold := b.names.holdOf(sub.Queue)
	l.hold = newReturner(l, urls[hold], urls[b.names.parkedOf(sub.Queue)])
	l.room = min(f.most(sub.Queue), f.most(hold))
	return l
}

func (l *lender) start() {
	l.loans.Go(l.hold.run)
	l.loans.Start()
}

func (l *lender) warn(text string) { l.loans.Notify(broker.NoticeWarning, text) }

// newLoan reads a message whose lease began at that moment.
func (l *lender) newLoan(m *letter, began time.Time) *loan {
	d := &loan{Raw: m, Ref: m.id, Body: m.view(), Since: began, Ends: began.Add(longestHidden - wallMargin)}
	if l.source.fifo { // groups impose no order on a standard queue
		d.Key = m.group
	}
	c, err := m.capture(l.sub.Queue)
	d.Body.Origin = m.origin(l.sub.Queue)
	c = c.Spent(d.Body.Origin) // copies come back by the route that any producer can use
	d.Known = broker.Facts{Redelivered: m.receives > 1, Capture: c, CaptureErr: err, Oversize: m.oversize(l.room)}
	d.Body.Attempt, d.Known.Crashes = broker.Count(c, m.receives, true)
	d.Body.Redelivered = d.Known.Redelivered
	if c != nil {
		d.Body.Lap = c.Lap
	}
	return d
}

// Fetch implements [lease.Lender]. SQS gives up to ten messages for the price of one. The receive finishes even if the
// session ends: an interrupted one may have taken messages that nobody could give back.
func (l *lender) Fetch(n int) error {
	conf := l.broker.conf
	a := asked{url: l.source.url, most: n, hidden: conf.Lease, wait: conf.Wait}
	if l.source.fifo {
		a.attempt = rand.Text()
	}
	list, age, err := l.client.receive(context.Background(), a)
	began, loans := time.Now().Add(-age), make([]*loan, len(list))
	for i, raw := range list {
		loans[i] = l.newLoan(open(raw, conf.KeepEnvelopes), began)
	}
	l.loans.Arrive(loans...)
	if err = l.whyEnded(err); errors.Is(err, broker.ErrUnreachable) {
		return fmt.Errorf("%w: %w", lease.ErrBusy, err) // requests are independent, so the next may succeed
	}
	return err
}

// whyEnded reports a deleted queue as [broker.ErrDetached]. A pending receive may get no response when its queue is deleted,
// so a missing response triggers a lookup of the queue.
func (l *lender) whyEnded(err error) error {
	if errors.Is(err, broker.ErrUnreachable) {
		if _, asked := l.client.attributes(context.Background(), l.source.url); errors.Is(asked, broker.ErrMissing) {
			err = asked
		}
	}
	if errors.Is(err, broker.ErrMissing) {
		return fmt.Errorf("%w: %w", broker.ErrDetached, err)
	}
	return err
}

// Probe implements [lease.Lender]. It looks up the queue. Responses to receives are monitored all the time; without
// permission for the lookup, they are the only check.
func (l *lender) Probe(ctx context.Context) error {
	a, err := l.client.attributes(ctx, l.source.url)
	switch {
	case errors.Is(err, broker.ErrMissing):
		return fmt.Errorf("%w: %w", broker.ErrDetached, err)
	case errors.Is(err, broker.ErrPermission):
		return nil
	case err != nil:
		return err
	case l.source.created != "" && a[attrCreated] != l.source.created:
		return fmt.Errorf("awssqs: queue %s was deleted and created again: %w", l.sub.Queue, broker.ErrDetached)
	}
	return nil
}

// Ack implements [lease.Lender]. Deletion is idempotent, so an unanswered request is retried.
func (l *lender) Ack(d *loan, done func(error)) {
	l.acks.add(ended{d, 0, func(err error) {
		if errors.Is(err, lease.ErrUnheard) {
			err = fmt.Errorf("%w: %w", lease.ErrBusy, err)
		}
		done(err)
	}})
}

// Return implements [lease.Lender].
func (l *lender) Return(d *loan, wait time.Duration, done func(error)) {
	l.hides.add(ended{d, seconds(wait), done})
}

func (l *lender) acknowledge(batch []ended) {
	l.tell(batch, func(ctx context.Context, batch []ended) []error {
		receipts := make([]string, len(batch))
		for i, e := range batch {
			receipts[i] = e.loan.Raw.receipt
		}
		return l.client.remove(ctx, l.source.url, receipts)
	})
}

func (l *lender) changeVisibility(batch []ended) {
	l.tell(batch, func(ctx context.Context, batch []ended) []error {
		hidings := make([]hiding, len(batch))
		for i, e := range batch {
			hidings[i] = hiding{e.loan.Raw.receipt, e.seconds}
		}
		return l.client.hide(ctx, l.source.url, hidings)
	})
}

// tell sends a batch of settlements to SQS. A message whose lease ended while it waited for the batch may be somebody else's
// by now.
func (l *lender) tell(batch []ended, ask func(context.Context, []ended) []error) {
	batch = slices.DeleteFunc(batch, func(e ended) bool {
		over := e.loan.TooLate()
		if over {
			e.done(lease.ErrGone)
		}
		return over
	})
	if len(batch) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), ackTimeout)
	defer cancel()
	for i, err := range ask(ctx, batch) {
		batch[i].done(outcome(err))
	}
}

// outcome classifies the response to a settlement. If SQS refuses one message, the others are not affected.
func outcome(err error) error {
	switch {
	case err == nil:
		return nil
	case forNow(err), neverSent(err):
		return fmt.Errorf("%w: %w", lease.ErrBusy, err)
	case errors.Is(err, errEntry):
		return fmt.Errorf("%w: %w", lease.ErrGone, err)
	case errors.Is(err, broker.ErrUnreachable):
		return fmt.Errorf("%w: %w", lease.ErrUnheard, err)
	}
	return err
}

// The pauses between retries after a temporary failure of SQS.
const (
	firstPause   = 50 * time.Millisecond
	longestPause = 2 * time.Second
)

// forNow reports whether SQS answered with a temporary failure.
func forNow(err error) bool {
	return errors.Is(err, errForNow) || errors.Is(err, broker.ErrUnreachable) && codeOf(err) != ""
}

// Renew implements [lease.Lender]. An unanswered batch does not hold up the others.
func (l *lender) Renew(list []*loan) []error {
	errs, now := make([]error, len(list)), time.Now()
	var all sync.WaitGroup
	for from := 0; from < len(list); from += maxBatch {
		batch := list[from:min(from+maxBatch, len(list))]
		hidings := make([]hiding, len(batch))
		for i, d := range batch {
			hidings[i] = hiding{d.Raw.receipt, int32(d.Span(now) / time.Second)}
		}
		all.Go(func() {
			copy(errs[from:], lease.Insist(context.Background(), l.broker.conf.Lease, func(ctx context.Context) ([]error, bool) {
				errs := l.client.hide(ctx, l.source.url, hidings)
				return errs, errs[0] == nil || errors.Is(errs[0], errEntry)
			}))
		})
	}
	all.Wait()
	return errs
}

// GiveBack implements [lease.Lender]. It ends the visibility timeouts, which SQS counts like an expired lease.
func (l *lender) GiveBack(ctx context.Context, list []*loan) {
	for batch := range slices.Chunk(list, maxBatch) {
		hidings := make([]hiding, len(batch))
		for i, d := range batch {
			hidings[i] = hiding{receipt: d.Raw.receipt}
		}
		_ = l.client.hide(ctx, l.source.url, hidings)
	}
}
