package rocketmq

// This file settles the messages that a session has popped from its source, a consumer group on a topic. A pop is a
// fetch that hides each message from other consumers for its "invisible time". That time is the message's lease. A
// retry sets it to the retry delay.
//
// For a hold or a park, a copy is stored before the original is acknowledged. The copy carries failure headers
// ([broker.Capture]). A held copy waits in the broker's timer, and then returns through the group's retry topic. A
// parked copy stays in a topic of its own, for a person.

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
	// millisecond in which it began. If two leases began in the same millisecond, the end of the first would also end
	// the second, and the message would never come again.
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
	renewedAt time.Time // just before the request that began the current lease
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
			// Stamp: a copy with failure headers can go back to its source. Counts and Attempts: the broker counts
			// deliveries, and that count is the attempt.
			Broker: product, Delay: true, Hold: true, Stamp: true, Counts: true, Attempts: true, MaxHeaders: maxHeaders,
		},
	}, func() { b.sessions.Remove(t) }) // called when the session ends
	return t
}

// maxDelay is the longest wait that the broker's timer gives, less a margin. That leaves room for what is added to a
// wait later, such as timerStep.
func (t *transport) maxDelay() time.Duration { return t.source.settings.maxDelay - time.Minute }

func (t *transport) start() {
	for _, at := range t.source.nodes {
		t.session.Go(func() { t.watchConnection(at) })
	}
	t.session.Go(t.heartbeatLoop) // lets operators see this consumer
	for _, text := range t.source.warnings {
		t.warn(text)
	}
	if t.sub.Hold > t.maxDelay() {
		t.warn(fmt.Sprintf("queue %v: a hold of %v ends after %v, the longest of the broker's timer (timerMaxDelaySec)", t.source.source, t.sub.Hold, t.maxDelay()))
	}
	t.session.Start()
}

func (t *transport) warn(text string) { t.session.Notify(broker.NoticeWarning, text) }

// watchConnection ends the session when its connection to a broker ends. The next session uses whichever brokers are up
// then.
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
	// A broker may keep a pop waiting for popWait. maxPopDelay is the grace after that.
	if started := t.popStartedAt.Load(); started > 0 && time.Since(time.Unix(0, started)) > popWait+maxPopDelay {
		return fmt.Errorf("rocketmq: queue %v: a pop is not answered: %w", t.source.source, broker.ErrDetached)
	}
	return t.broker.checkSourceExists(ctx, t.source)
}

// newDelivery makes a delivery of a message from a pop that started at began. It notifies the session if the message
// has just returned from a hold.
//
// Any producer can forge failure headers: its messages also come through the retry topic, and look like Holdfast's
// copies there. So only those counts are trusted that bring a message closer to being parked ([broker.Capture.Spent]).
func (t *transport) newDelivery(node *brokerNode, raw *record, h receiptHandle, began time.Time) *delivery {
	d := &delivery{Raw: &receivedMessage{record: raw, node: node, handle: h, renewedAt: began}, Msg: raw.decode(), FetchedAt: began}
	capture, err := raw.properties.readCapture(t.source.String())
	d.Msg.Origin = raw.origin(t.source.source)
	orderingkey.Receive(&d.Msg, raw.properties[propertySharding]) // sets d.Msg.OrderingKey
	capture = capture.Spent(d.Msg.Origin)                         // nil stays nil
	// A retry is a redelivery here, so a redelivery is no sign of a crash.
	const redeliveryIsAttempt = true
	deliveries := broker.Deliveries(int64(raw.reconsumed) + 1) // reconsumed is the broker's count of redeliveries
	attempt, crashes := broker.Count(capture, deliveries, redeliveryIsAttempt)
	d.Metadata = broker.Facts{
		Redelivered: raw.reconsumed > 0, Crashes: crashes, Capture: capture, CaptureErr: err,
		Oversize: raw.properties.size() > maxHeaders,
	}
	d.Msg.Attempt = attempt
	d.Msg.Redelivered = d.Metadata.Redelivered
	if capture != nil {
		d.Msg.Lap = capture.Lap // how often it was held
	}
	if capture != nil && raw.reconsumed == 0 && raw.properties[propertyHeld] != "" { // the first delivery of a held copy
		t.session.Notify(broker.NoticeReturned, capture.ID)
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
	topic := t.source.retryTopic() // for a hold, and for a copy that returns at once
	switch c.To {
	case lease.ToParkedQueue:
		topic = t.broker.names.parked(t.source.source)
	case lease.ToHoldQueue:
		m.properties[propertyHeld] = "1"               // lets newDelivery recognise its return
		delay := min(c.Wait, t.maxDelay()) + timerStep // so that it is never early
		m.properties[propertyDelay] = formatInt(delay.Milliseconds())
	}
	d.Raw.node.conn.send(m, topic, 0, func(_ *command, err error) { // message queue 0, which both topics have
		switch {
		case notSent(err):
			done(closedError(err))
		case c.To != lease.ToParkedQueue && codeOf(err) == codeIllegal:
			// The broker objects to the message itself, so sending it again is useless. After ErrUnsupported the
			// consumer can try to park it instead.
			done(unsupported("a copy that the broker refuses: %v", err))
		default:
			done(publishResult(topic, err))
		}
	})
}

// buildCopy makes the copy that c asks for. It never fails for a parked copy: properties that do not fit are left out,
// and named on the copy and in a warning.
func (t *transport) buildCopy(d *delivery, c lease.Copy) (outgoing, error) {
	if c.To == lease.ToParkedQueue {
		m, dropped := copyForParking(d.Raw.record, c.Capture)
		if len(dropped) > 0 {
			t.warn(fmt.Sprintf("message %.100s (%s) is parked without its properties %.300q: there is no room for them on a copy",
				d.Msg.ID, c.Capture.Reason, dropped))
		}
		return m, nil
	}
	m, free := copyWithCapture(d.Raw.record, c.Capture) // free is the bytes left for properties, negative if too few
	// The timer stores a message again, with added properties. If it is then too large, the timer gets stuck on it.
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

// Nack implements [lease.Transport]. It shortens or extends the lease to wait, after which the message comes again.
func (t *transport) Nack(d *delivery, wait time.Duration, done func(error)) {
	d.Raw.afterGap(func(h receiptHandle) {
		d.Raw.node.conn.changeInvisibleTime(h, t.source.group, wait, func(_ receiptHandle, err error) { done(classifySettlement(err)) })
	})
}

// classifySettlement adds to the error of an Ack or a Nack the class by which package lease decides what to do next.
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

// closedError is for a request that never left, because its connection has ended.
func closedError(err error) error { return fmt.Errorf("%w: %w", broker.ErrClosed, err) }

// Renew extends the leases, and implements [lease.Transport]. A renewal without a response ends the session.
//
// Each renewal gives the message a new handle. If the response is lost, that handle is unknown, and settling the old
// one would make the broker deliver the message twice. So the lease then counts as lost.
func (t *transport) Renew(list []*delivery) []error {
	errs := make([]error, len(list))
	began := time.Now()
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
			} else if unanswered := !isErrorResponse(err); unanswered {
				if wasSent := !notSent(err); wasSent { // the broker may have carried it out
					errs[i] = fmt.Errorf("%w: %w", lease.ErrLeaseLost, err)
				}
				t.session.End(err)
			}
		})
	}
	all.Wait()
	return errs
}

// Release gives messages back for immediate redelivery, and implements [lease.Transport]. If a broker is unreachable,
// the next session of this process gives its messages back.
func (t *transport) Release(ctx context.Context, list []*delivery) {
	released := make(chan struct{}, len(list))
	go func() { // a write blocks if the broker stops reading, but Release must return when ctx ends
		for _, d := range list {
			t.releaseOne(d.Raw, func() { released <- struct{}{} })
		}
	}()
	for range list {
		select {
		case <-released:
		case <-ctx.Done():
			return
		}
	}
}

// releaseOne makes a message visible at once, with an invisible time of 0. If the request cannot be sent, it remembers
// the message for releaseLost.
func (t *transport) releaseOne(d *receivedMessage, done func()) {
	d.afterGap(func(h receiptHandle) {
		d.node.conn.changeInvisibleTime(h, t.source.group, 0, func(_ receiptHandle, err error) {
			if notSent(err) {
				_, renewedAt := d.currentHandle()
				t.broker.rememberLost(t.source.source, lostDelivery{h, renewedAt})
			}
			done()
		})
	})
}

func (p *receivedMessage) currentHandle() (receiptHandle, time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.handle, p.renewedAt
}

// afterGap calls do with the current handle, once minLeaseChangeGap has passed since the lease began.
func (p *receivedMessage) afterGap(do func(receiptHandle)) {
	h, renewedAt := p.currentHandle()
	if wait := minLeaseChangeGap - time.Since(renewedAt); wait > 0 {
		time.AfterFunc(wait, func() { do(h) })
		return
	}
	do(h)
}

// releaseLost releases the messages that an earlier session of this process could not, so that nobody waits for the end
// of their leases. It skips a lease of which nine tenths have passed: it may have expired, and another consumer may
// have the message.
func (t *transport) releaseLost(list []lostDelivery) {
	for _, d := range list {
		i := slices.IndexFunc(t.source.nodes, func(at *brokerNode) bool { return at.name == d.handle.broker })
		if i >= 0 && time.Since(d.renewedAt) < t.broker.conf.Lease*9/10 {
			// The result is ignored: on failure, the lease simply expires.
			t.source.nodes[i].conn.changeInvisibleTime(d.handle, t.source.group, 0, func(receiptHandle, error) {})
		}
	}
}
