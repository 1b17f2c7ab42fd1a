package awssqs

// This file consumes one queue, the source. A delivery's "lease" is its visibility timeout. To "settle" a delivery is
// to delete the message (Ack), or to hide it until its retry (Nack). A message that is held or parked is first copied
// to another queue: see transport_copy.go. The "session" is the [lease.Session] through which the consumer receives and
// settles.

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/lease"
	"github.com/holdfast-mq/holdfast/internal/driver/orderingkey"
)

const (
	// maxVisibility is the longest that SQS hides a message, counted from its receive.
	maxVisibility = 12 * time.Hour

	// visibilityMargin allows for request latency: an extension past maxVisibility is an error.
	visibilityMargin = 2 * time.Second

	// ackTimeout bounds a request that settles messages.
	ackTimeout = 5 * time.Second

	// releaseTimeout bounds a background request that changes visibility timeouts.
	releaseTimeout = 5 * time.Second

	// lookupInterval is how often a session whose receives are answered also looks up its queue, which is billed.
	lookupInterval = 2 * time.Minute
)

// transport implements [lease.Transport] for one queue. Package lease decides when to act; transport makes the calls.
type transport struct {
	broker      *Broker
	client      *client
	sub         broker.Subscription
	source      sourceInfo
	hold        *holdPoller // moves held messages back to the source when they are due
	maxHeldSize int         // in bytes: a held copy must fit both the hold queue and the source
	session     *lease.Session[*rawMessage]

	// heldUntil maps the original id of each known held message to the time.Time at which it is due. SQS can answer a
	// poll with nothing although it has messages, so the poller asks again while one of these is overdue.
	heldUntil sync.Map

	receivedAt, lookedUpAt atomic.Pointer[time.Time] // the last successful receive, and lookup of the source

	acks   *batcher[pendingSettlement]
	nacks  *batcher[pendingSettlement]
	copies map[string]*batcher[pendingCopy] // by the queue that they go to
}

type delivery = lease.Delivery[*rawMessage]

// pendingSettlement is a delivery whose settlement waits for a batch.
type pendingSettlement struct {
	delivery *delivery
	seconds  int32 // for a Nack: until the message is visible again
	done     func(error)
}

// newTransport prepares a session, which start then runs. urls has the URLs of the source, its hold queue and its
// parked queue, by queue name.
func newTransport(b *Broker, sub broker.Subscription, source sourceInfo, urls map[string]string) *transport {
	t := &transport{broker: b, client: b.client, sub: sub, source: source, copies: map[string]*batcher[pendingCopy]{}}
	maxFetch, order := maxBatch, broker.OrderNone
	if source.fifo {
		maxFetch = b.conf.GroupBatch
		order = broker.OrderKey
	}
	onEnd := func() { b.sessions.Remove(t) }
	// HardDeadline says that SQS itself ends a lease at a delivery's RenewUntil.
	t.session = lease.Open(t, sub, lease.Config{
		Driver: "awssqs", Lease: b.conf.Lease, MaxFetch: maxFetch, MaxDelay: maxVisibility, HardDeadline: true, RenewParked: t.renewParked,
		MaxDelayReason: fmt.Sprintf("SQS hides a message for %v at most after it was received", maxVisibility),
		// Counts and Attempts say that SQS's receive count is the attempt. Stamp says that a copy with failure headers
		// can go back to the source. NativeLimit is the receive count at which SQS dead-letters a message.
		Capabilities: broker.Capabilities{
			Broker: "Amazon SQS", Delay: true, Hold: true, Stamp: true, Counts: true, Attempts: true, NativeLimit: source.maxReceiveCount, Order: order,
		},
	}, onEnd)
	t.acks = &batcher[pendingSettlement]{send: t.acknowledge}
	t.nacks = &batcher[pendingSettlement]{send: t.changeVisibility}
	for queue, url := range urls {
		t.copies[queue] = &batcher[pendingCopy]{send: func(batch []pendingCopy) { t.sendCopies(url, batch) }, sizeOf: pendingCopy.size}
	}
	hold := b.names.holdOf(sub.Queue)
	t.hold = newHoldPoller(t, urls[hold], urls[b.names.parkedOf(sub.Queue)])
	t.maxHeldSize = min(source.sizeLimit(sub.Queue), source.sizeLimit(hold))
	return t
}

func (t *transport) start() {
	t.session.Go(func() { t.hold.Run(t.session.Done()) })
	t.session.Start()
}

func (t *transport) warn(text string) { t.session.Notify(broker.NoticeWarning, text) }

// headerDeadLetterSource tells a handler on a dead-letter queue which queue its message came from, also after a hold.
const headerDeadLetterSource = "x-sqs-dead-letter-source"

// newDelivery converts a received message, whose lease began at leasedAt. The session hands out the deliveries of one
// Key one after the other.
func (t *transport) newDelivery(m *rawMessage, leasedAt time.Time) *delivery {
	d := &delivery{Raw: m, Ref: m.id, Msg: m.decode(), FetchedAt: leasedAt, RenewUntil: leasedAt.Add(maxVisibility - visibilityMargin)}
	if t.source.fifo { // groups impose no order on a standard queue
		d.Key = m.group
	}
	capture, err := m.readCapture(t.sub.Queue)
	d.Msg.Origin = m.origin(t.sub.Queue)
	if source := m.diedIn(); source != "" && d.Msg.Headers != nil {
		d.Msg.Headers[headerDeadLetterSource] = source
	}
	// Set the message's OrderingKey from its header, or else from its group. A FIFO message without an ordering key is
	// published in the default group, or in one that is named after its id. Those two groups are not keys.
	if d.Key != defaultGroup && d.Key != d.Msg.ID {
		orderingkey.Receive(&d.Msg, d.Key)
	}
	// The capture is the failure headers: why and how often the message has failed. Any producer can forge them, so
	// Spent keeps only their history, reason and counts of attempts and holds. A forged count can only get its own
	// message parked sooner.
	capture = capture.Spent(d.Msg.Origin)
	d.Metadata = broker.Facts{Redelivered: m.receiveCount > 1, Capture: capture, CaptureErr: err, Oversize: m.oversize(t.maxHeldSize)}
	const redeliveryIsAttempt = true // a retry only hides the message, so SQS counts it like any other redelivery
	d.Msg.Attempt, d.Metadata.Crashes = broker.Count(capture, m.receiveCount, redeliveryIsAttempt)
	d.Msg.Redelivered = d.Metadata.Redelivered
	d.Uncounted = m.receiveCount == 0 // SQS gave no count, so a retry must be a copy that carries its own
	if capture != nil {
		d.Msg.Lap = capture.Lap // how often it was held
	}
	return d
}

// Fetch receives up to n messages and hands them to the session. It implements [lease.Transport]. The receive finishes
// even if the session ends: an interrupted one may have taken messages that nobody could give back.
func (t *transport) Fetch(n int) error {
	conf := t.broker.conf
	req := receiveRequest{url: t.source.url, maxMessages: n, visibility: conf.Lease, wait: conf.Wait}
	if t.source.fifo {
		req.attemptID = rand.Text() // if the SDK repeats the request, SQS returns the same messages
	}
	list, leaseElapsed, err := t.client.receive(context.Background(), req)
	if err == nil {
		t.receivedAt.Store(new(time.Now()))
	}
	leasedAt := time.Now().Add(-leaseElapsed)
	deliveries := make([]*delivery, len(list))
	for i, raw := range list {
		deliveries[i] = t.newDelivery(parseRawMessage(raw, conf.KeepEnvelopes), leasedAt)
	}
	t.session.Enqueue(deliveries...)
	if err = t.classifyReceive(err); errors.Is(err, broker.ErrUnreachable) {
		return fmt.Errorf("%w: %w", lease.ErrTemporary, err) // requests are independent, so the next may succeed
	}
	return err
}

// classifyReceive reports a deleted queue as [broker.ErrDetached]. A pending receive may get no response when its queue
// is deleted, so a missing response triggers a lookup of the queue.
func (t *transport) classifyReceive(err error) error {
	if errors.Is(err, broker.ErrUnreachable) {
		if _, lookupErr := t.client.attributes(context.Background(), t.source.url); errors.Is(lookupErr, broker.ErrMissing) {
			err = lookupErr
		}
	}
	if errors.Is(err, broker.ErrMissing) {
		return fmt.Errorf("%w: %w", broker.ErrDetached, err)
	}
	return err
}

// Probe checks that the source still exists, and implements [lease.Transport]. A lookup is billed, so it is rare while
// receives succeed. Without permission for the lookup, the receives are the only check.
func (t *transport) Probe(ctx context.Context) error {
	conf := t.broker.conf
	longestReceive := conf.Wait + conf.CallTimeout
	// A session without room for more messages does not receive, so it would not notice that the source is gone.
	receiving := t.session.FreeSlots() > 0 && isWithin(t.receivedAt.Load(), longestReceive)
	if receiving && isWithin(t.lookedUpAt.Load(), lookupInterval) {
		return nil
	}
	err := t.lookUpSource(ctx)
	if err == nil {
		t.lookedUpAt.Store(new(time.Now()))
	}
	return err
}

func isWithin(at *time.Time, age time.Duration) bool { return at != nil && time.Since(*at) < age }

// lookUpSource returns [broker.ErrDetached] if the source was deleted, even if a new queue has its name by now. The
// creation time tells the two apart. It is unknown if the session could not read it at its start.
func (t *transport) lookUpSource(ctx context.Context) error {
	attrs, err := t.client.attributes(ctx, t.source.url)
	switch {
	case errors.Is(err, broker.ErrMissing):
		return fmt.Errorf("%w: %w", broker.ErrDetached, err)
	case errors.Is(err, broker.ErrPermission):
		return nil
	case err != nil:
		return err
	case t.source.created != "" && attrs[attrCreated] != t.source.created:
		return fmt.Errorf("awssqs: queue %s was deleted and created again: %w", t.sub.Queue, broker.ErrDetached)
	}
	return nil
}

// Ack implements [lease.Transport]. Deletion is idempotent, so an unanswered request is retried.
func (t *transport) Ack(d *delivery, done func(error)) {
	add := t.acks.add
	if d.AckMayWait() { // then wait a moment for a fuller batch, since SQS bills by the request
		add = t.acks.addLingering
	}
	add(pendingSettlement{delivery: d, done: func(err error) {
		if errors.Is(err, lease.ErrNoResponse) {
			err = fmt.Errorf("%w: %w", lease.ErrTemporary, err)
		}
		done(err)
	}})
}

// Nack implements [lease.Transport].
func (t *transport) Nack(d *delivery, wait time.Duration, done func(error)) {
	t.nacks.add(pendingSettlement{d, ceilSeconds(wait), done})
}

func (t *transport) acknowledge(batch []pendingSettlement) {
	t.sendSettlements(batch, func(ctx context.Context, batch []pendingSettlement) []error {
		receipts := make([]string, len(batch))
		for i, e := range batch {
			receipts[i] = e.delivery.Raw.receipt
		}
		return t.client.deleteBatch(ctx, t.source.url, receipts)
	})
}

func (t *transport) changeVisibility(batch []pendingSettlement) {
	t.sendSettlements(batch, func(ctx context.Context, batch []pendingSettlement) []error {
		changes := make([]visibilityChange, len(batch))
		for i, e := range batch {
			changes[i] = visibilityChange{e.delivery.Raw.receipt, e.seconds}
		}
		return t.client.changeVisibility(ctx, t.source.url, changes)
	})
}

// sendSettlements sends a batch of settlements to SQS, and reports each outcome. It leaves out a message whose lease
// ended while it waited for the batch, since another consumer may have it by now, unless its copy is already stored.
func (t *transport) sendSettlements(batch []pendingSettlement, send func(context.Context, []pendingSettlement) []error) {
	batch = slices.DeleteFunc(batch, func(e pendingSettlement) bool {
		tooLate := e.delivery.TooLateToSettle()
		if tooLate {
			e.done(lease.ErrLeaseLost)
		}
		return tooLate
	})
	if len(batch) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), ackTimeout)
	defer cancel()
	for i, err := range send(ctx, batch) {
		batch[i].done(classifySettlement(err))
	}
}

// classifySettlement wraps the error of one settlement in the error of package lease that tells the session what to do.
func classifySettlement(err error) error {
	switch {
	case err == nil:
		return nil
	case isTemporary(err), notSent(err): // a passing fault, or no connection: the session may try again
		return fmt.Errorf("%w: %w", lease.ErrTemporary, err)
	case errors.Is(err, errEntry): // SQS refused this one message of the batch, so the session gives up only that one
		return fmt.Errorf("%w: %w", lease.ErrLeaseLost, err)
	case errors.Is(err, broker.ErrUnreachable): // no answer, but it may have taken effect
		return fmt.Errorf("%w: %w", lease.ErrNoResponse, err)
	}
	return err
}

// isTemporary reports whether SQS answered with a temporary failure.
func isTemporary(err error) bool {
	if errors.Is(err, errTemporary) { // for one entry of a batch
		return true
	}
	// ErrUnreachable covers both silence and an answer such as "throttled". Only an answer has an error code.
	return errors.Is(err, broker.ErrUnreachable) && codeOf(err) != ""
}

// Renew extends the leases of list, and implements [lease.Transport]. The batches go out in parallel, so that an
// unanswered one does not hold up the others.
func (t *transport) Renew(list []*delivery) []error {
	errs := make([]error, len(list))
	now := time.Now()
	var all sync.WaitGroup
	for from := 0; from < len(list); from += maxBatch {
		batch := list[from:min(from+maxBatch, len(list))]
		changes := make([]visibilityChange, len(batch))
		for i, d := range batch {
			changes[i] = visibilityChange{d.Raw.receipt, int32(d.NextLease(now) / time.Second)}
		}
		all.Go(func() {
			// Hedge repeats a call that is slow to answer.
			results := lease.Hedge(context.Background(), t.broker.conf.Lease, func(ctx context.Context) ([]error, bool) {
				entryErrs := t.client.changeVisibility(ctx, t.source.url, changes)
				// If the whole call failed, every entry has its error, so the first entry is enough to tell.
				processed := entryErrs[0] == nil || errors.Is(entryErrs[0], errEntry)
				return entryErrs, processed
			})
			copy(errs[from:], results)
		})
	}
	all.Wait()
	return errs
}

// Release implements [lease.Transport]. It sets the visibility timeouts to zero, so that the messages reappear at once.
// SQS still counts each as received. Errors are ignored: the message then reappears when its lease ends.
func (t *transport) Release(ctx context.Context, list []*delivery) {
	for batch := range slices.Chunk(list, maxBatch) {
		changes := make([]visibilityChange, len(batch))
		for i, d := range batch {
			changes[i] = visibilityChange{receipt: d.Raw.receipt}
		}
		_ = t.client.changeVisibility(ctx, t.source.url, changes)
	}
}
