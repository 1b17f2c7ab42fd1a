package rocketmq

import (
	"context"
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
	// ackTimeout bounds the wait for the response to an ack or a lease change.
	ackTimeout = 5 * time.Second

	// timerStep is how much sooner than asked a broker's timer may give a message back.
	timerStep = time.Second

	// minLeaseChangeGap is how far apart two changes of one message's lease must be. A broker knows a lease by the
	// millisecond in which it began. It cannot tell apart two that begin in the same one, so ending the first would
	// remove the message.
	minLeaseChangeGap = 3 * time.Millisecond
)

// transport implements [lease.Transport] for one consumer group. Package lease decides when to act; transport makes the
// calls.
type transport struct {
	broker  *Broker
	sub     broker.Subscription
	source  sourceInfo
	session *lease.Session[*receivedMessage]

	nextNode     int          // which broker is asked next; used only by Fetch
	popStartedAt atomic.Int64 // start of the pending pop, in Unix ns; 0 if there is none
}

// receivedMessage is a message with the handle by which its broker knows it.
type receivedMessage struct {
	*record
	node *brokerNode

	mu        sync.Mutex
	handle    receiptHandle
	renewedAt time.Time // before the broker last began to count its lease
}

type delivery = lease.Delivery[*receivedMessage]

func newTransport(b *Broker, sub broker.Subscription, f sourceInfo) *transport {
	t := &transport{broker: b, sub: sub, source: f}
	product := "RocketMQ"
	if v := f.settings.version; v != "" {
		product += " " + v
	}
	t.session = lease.Open(t, sub, lease.Config{
		Driver: "rocketmq", Lease: b.conf.Lease, MaxFetch: maxPop,
		MaxDelay: t.maxDelay(), MaxDelayReason: "the broker's timer allows no longer delay (timerMaxDelaySec)",
		Capabilities: broker.Capabilities{
			Broker: product, Delay: true, Hold: true, Stamp: true, Counts: true, Attempts: true, MaxHeaders: maxHeaders,
		},
	}, func() { b.sessions.Remove(t) })
	return t
}

// maxDelay is the longest wait that the broker's timer gives, less a margin for the broker's own use.
func (t *transport) maxDelay() time.Duration { return t.source.settings.maxDelay - time.Minute }

func (t *transport) start() {
	for _, at := range t.source.nodes {
		t.session.Go(func() { t.watchConnection(at) })
	}
	t.session.Go(t.heartbeatLoop)
	for _, text := range t.source.warnings {
		t.warn(text)
	}
	if t.sub.Hold > t.maxDelay() {
		t.warn(fmt.Sprintf("queue %v: a hold of %v ends after %v, the longest of the broker's timer (timerMaxDelaySec)", t.source.source, t.sub.Hold, t.maxDelay()))
	}
	t.session.Start()
}

func (t *transport) warn(text string) { t.session.Notify(broker.NoticeWarning, text) }

// watchConnection ends the session with the connection to one of its brokers. The next session uses whichever brokers
// are up then.
func (t *transport) watchConnection(at *brokerNode) {
	select {
	case <-at.conn.dead:
		t.session.End(at.conn.closeReason())
	case <-t.session.Done():
	}
}

// Probe implements [lease.Transport]. It looks up the topic and group again, and checks that pops are answered: an open
// connection does not prove that messages arrive.
func (t *transport) Probe(ctx context.Context) error {
	if asked := t.popStartedAt.Load(); asked > 0 && time.Since(time.Unix(0, asked)) > popWait+maxPopDelay {
		return fmt.Errorf("rocketmq: queue %v: a pop is not answered: %w", t.source.source, broker.ErrDetached)
	}
	return t.broker.checkSourceExists(ctx, t.source)
}

// newDelivery reads a message from a pop that started at began. Its failure headers are trusted only where they use up
// budget: copies return through the retry topic, where the broker also puts any producer's messages.
func (t *transport) newDelivery(at *brokerNode, raw *record, h receiptHandle, began time.Time) *delivery {
	d := &delivery{Raw: &receivedMessage{record: raw, node: at, handle: h, renewedAt: began}, Msg: raw.decode(), FetchedAt: began}
	c, err := raw.properties.readCapture(t.source.String())
	d.Msg.Origin = raw.origin(t.source.source)
	orderingkey.Receive(&d.Msg, raw.properties[propertySharding])
	c = c.Spent(d.Msg.Origin)
	attempt, crashes := broker.Count(c, broker.Deliveries(int64(raw.reconsumed)+1), true)
	d.Metadata = broker.Facts{
		Redelivered: raw.reconsumed > 0, Crashes: crashes, Capture: c, CaptureErr: err,
		Oversize: raw.properties.size() > maxHeaders,
	}
	d.Msg.Attempt = attempt
	d.Msg.Redelivered = d.Metadata.Redelivered
	if c != nil {
		d.Msg.Lap = c.Lap
	}
	if c != nil && raw.reconsumed == 0 && raw.properties[propertyHeld] != "" {
		t.session.Notify(broker.NoticeReturned, c.ID)
	}
	return d
}

// StoreCopy implements [lease.Transport]. It stores the copy on the message's own broker.
func (t *transport) StoreCopy(d *delivery, c lease.Copy, done func(error)) {
	m, err := t.buildCopy(d, c)
	if err != nil {
		done(err)
		return
	}
	topic := t.source.retryTopic()
	switch c.To {
	case lease.ToParkedQueue:
		topic = t.broker.names.parked(t.source.source)
	case lease.ToHoldQueue:
		m.properties[propertyHeld] = "1"
		m.properties[propertyDelay] = formatInt((min(c.Wait, t.maxDelay()) + timerStep).Milliseconds())
	}
	d.Raw.node.conn.send(m, topic, 0, func(_ *command, err error) {
		switch {
		case notSent(err):
			done(closedError(err))
		case c.To != lease.ToParkedQueue && codeOf(err) == codeIllegal: // it will be refused again, and can still be parked
			done(unsupported("a copy that the broker refuses: %v", err))
		default:
			done(publishResult(topic, err))
		}
	})
}

// buildCopy makes a copy. A park is always possible: anything left out is named on the copy and in a warning.
func (t *transport) buildCopy(d *delivery, c lease.Copy) (outgoing, error) {
	if c.To == lease.ToParkedQueue {
		m, left := copyForParking(d.Raw.record, c.Capture)
		if len(left) > 0 {
			t.warn(fmt.Sprintf("message %.100s (%s) is parked without its properties %.300q: there is no room for them on a copy",
				d.Msg.ID, c.Capture.Reason, left))
		}
		return m, nil
	}
	m, free := copyWithCapture(d.Raw.record, c.Capture)
	if size := len(m.body) + m.properties.size() + sizeMargin; c.To == lease.ToHoldQueue && size > t.source.settings.maxMessageSize {
		return outgoing{}, unsupported("a hold of so large a message: at %d of %d bytes the broker's timer would stand still, for all that waits in it", size, t.source.settings.maxMessageSize)
	}
	if free < 0 {
		return outgoing{}, unsupported("a copy with failure headers, for which the message's properties leave %d bytes too few, of %d in all", -free, maxProperties)
	}
	return m, nil
}

// Ack implements [lease.Transport].
func (t *transport) Ack(d *delivery, done func(error)) {
	h, _ := d.Raw.currentHandle()
	d.Raw.node.conn.ack(h, t.source.group, func(err error) { done(classifySettlement(err)) })
}

// Nack implements [lease.Transport].
func (t *transport) Nack(d *delivery, wait time.Duration, done func(error)) {
	d.Raw.afterGap(func(h receiptHandle) {
		d.Raw.node.conn.changeInvisibleTime(h, t.source.group, wait, func(_ receiptHandle, err error) { done(classifySettlement(err)) })
	})
}

// classifySettlement classifies the response to a settlement.
func classifySettlement(err error) error {
	switch {
	case errors.Is(err, errNoResponse):
		return fmt.Errorf("%w: %w", lease.ErrNoResponse, err)
	case notSent(err):
		return closedError(err)
	case isTemporary(err):
		return fmt.Errorf("%w: %w", lease.ErrTemporary, err)
	}
	return err
}

func closedError(err error) error { return fmt.Errorf("%w: %w", broker.ErrClosed, err) }

// Renew implements [lease.Transport]. Each renewal gives the message a new handle. If the response is lost, that handle
// is unknown, and settling the old one would make the broker deliver the message twice.
func (t *transport) Renew(list []*delivery) []error {
	errs, began := make([]error, len(list)), time.Now()
	var all sync.WaitGroup
	all.Add(len(list))
	for i, d := range list {
		h, _ := d.Raw.currentHandle()
		d.Raw.node.conn.changeInvisibleTime(h, t.source.group, t.broker.conf.Lease, func(h receiptHandle, err error) {
			defer all.Done()
			errs[i] = err
			if err == nil {
				d.Raw.mu.Lock()
				d.Raw.handle = h
				d.Raw.renewedAt = began
				d.Raw.mu.Unlock()
			} else if codeOf(err) < 0 {
				if !notSent(err) {
					errs[i] = fmt.Errorf("%w: %w", lease.ErrLeaseLost, err)
				}
				t.session.End(err)
			}
		})
	}
	all.Wait()
	return errs
}

// Release implements [lease.Transport]. If a broker is unreachable, the next session of this process gives its
// messages back.
func (t *transport) Release(ctx context.Context, list []*delivery) {
	told := make(chan struct{}, len(list))
	go func() { // a broker that stops reading blocks the writer
		for _, d := range list {
			t.releaseOne(d.Raw, func() { told <- struct{}{} })
		}
	}()
	for range list {
		select {
		case <-told:
		case <-ctx.Done():
			return
		}
	}
}

func (t *transport) releaseOne(d *receivedMessage, over func()) {
	d.afterGap(func(h receiptHandle) {
		d.node.conn.changeInvisibleTime(h, t.source.group, 0, func(_ receiptHandle, err error) {
			if notSent(err) {
				_, touched := d.currentHandle()
				t.broker.rememberLost(t.source.source, lostDelivery{h, touched})
			}
			over()
		})
	})
}

func (p *receivedMessage) currentHandle() (receiptHandle, time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.handle, p.renewedAt
}

// afterGap calls do once the broker can tell a new lease from the current one.
func (p *receivedMessage) afterGap(do func(receiptHandle)) {
	h, touched := p.currentHandle()
	if wait := minLeaseChangeGap - time.Since(touched); wait > 0 {
		time.AfterFunc(wait, func() { do(h) })
		return
	}
	do(h)
}

// releaseLost releases what an earlier session of this process has lost, so that nobody waits for the end of the
// lease. It skips leases that may have expired: another consumer may hold those messages.
func (t *transport) releaseLost(list []lostDelivery) {
	for _, d := range list {
		i := slices.IndexFunc(t.source.nodes, func(at *brokerNode) bool { return at.name == d.handle.broker })
		if i >= 0 && time.Since(d.renewedAt) < t.broker.conf.Lease*9/10 {
			t.source.nodes[i].conn.changeInvisibleTime(d.handle, t.source.group, 0, func(receiptHandle, error) {}) // on failure, the lease simply expires
		}
	}
}
