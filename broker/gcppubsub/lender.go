package gcppubsub

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/grpc/codes"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/lease"
)

// flow is which of a session's two subscriptions a message came from.
type flow uint8

const (
	flowSource flow = iota // the owner's
	flowBack               // ours, for returned copies
	flows
)

const (
	// callsAtOnce is how many copies and delays a session has under way at most.
	callsAtOnce = 64

	// maxDelay is the longest that Pub/Sub waits for an acknowledgement.
	maxDelay = 600 * time.Second
)

// lender lends the messages of one subscription, and its returned copies. Package lease decides when to act; lender makes
// the calls.
type lender struct {
	broker        *Broker
	conn          *conn
	sub           broker.Subscription
	source        found
	subscriptions [flows]string // full names
	loans         *lease.Session[*lent]

	acks      [flows]*acker
	workers   chan struct{} // a semaphore for the calls of settlements
	over      context.Context
	returners []*returner
	returning sync.Once          // begins with the first Consume: a session that delivers nothing returns nothing either
	provers   map[string]*prover // of our places, by their suffix
	clock     *clock

	looked time.Time    // for returned copies; used only by Fetch
	asleep atomic.Int32 // streamed messages that the broker delays and still counts as out

	unlabelled map[string]string // the kinds of the places that Holdfast did not create, by subscription
}

// lent is a message with the id by which the broker knows it.
type lent struct {
	*pubsubpb.PubsubMessage
	ackID    string
	flow     flow
	streamed bool // by a stream, which counts it as long as the broker waits for it
}

type loan = lease.Loan[*lent]

// newLender makes a lender, which does nothing before it is started.
func newLender(b *Broker, c *conn, sub broker.Subscription, f found, places map[string]*pubsubpb.Subscription) *lender {
	f.deadline = min(f.deadline, deadlineOf(places[kindBack])) // one that was made by hand has its own
	l := &lender{
		broker: b, conn: c, sub: sub, source: f, workers: make(chan struct{}, callsAtOnce), provers: map[string]*prover{}, clock: newClock(),
		unlabelled: map[string]string{},
	}
	l.subscriptions = [flows]string{f.path, b.names.place(f.source, backSuffix).subscription()}
	over, quit := context.WithCancel(context.Background())
	l.over = over
	l.loans = lease.Open(l, sub, lease.Terms{
		Driver: "gcppubsub", Capabilities: f.capabilities(), Lease: f.deadline,
		Longest: maxDelay, Why: "it is the longest ack deadline of Pub/Sub; use shorter rungs, or a hold",
	}, func() {
		quit()
		b.remove(l)
	})
	for i := range l.acks {
		l.acks[i] = &acker{lender: l, subscription: l.subscriptions[i]}
	}
	for kind, suffix := range f.kinds(len(sub.Rungs)) {
		at := b.names.place(f.source, suffix)
		l.provers[suffix] = &prover{conn: c, place: at, run: l.loans.Go, mark: places[kind].GetLabels()[labelMade]}
		if places[kind].GetLabels()[label] == "" {
			l.unlabelled[at.subscription()] = kind
		}
		if kind == kindHold || kind == kindRetry {
			l.returners = append(l.returners, newReturner(l, at, kind == kindHold))
		}
	}
	return l
}

func (l *lender) start() {
	l.loans.Go(l.watch)
	l.loans.Start()
}

// watch ends the session with its connection.
func (l *lender) watch() {
	select {
	case <-l.conn.dead:
		l.loans.End(l.conn.why())
	case <-l.loans.Done():
	}
}

func (l *lender) warn(text string) { l.loans.Notify(broker.NoticeWarning, text) }

func (l *lender) names() names { return l.broker.names }

// capabilities: without a dead-letter policy the broker does not report redeliveries, so a release charges nothing and a
// crash is not seen.
func (f found) capabilities() broker.Capabilities {
	caps := broker.Capabilities{Broker: "Google Cloud Pub/Sub", Delay: true, Hold: true, Replies: true, Stamp: true}
	if p := f.policy; p != nil {
		caps.Attempts, caps.Counts, caps.NativeLimit = true, true, int(p.GetMaxDeliveryAttempts())
		return caps
	}
	caps.FreeRelease = true
	caps.Unenforceable = Unenforceable
	return caps
}

// Unenforceable is what sessions report for a source without a dead-letter policy, as Capabilities.Unenforceable.
const Unenforceable = "the subscription has no dead-letter policy, and without one Pub/Sub does not say that a delivery is a redelivery: " +
	"attempts that fail are counted on copies, but a message that crashes its process is redelivered for ever; " +
	"type: gcloud pubsub subscriptions update SUBSCRIPTION --dead-letter-topic TOPIC --max-delivery-attempts 100"

// newLoan reads a message whose lease began at that moment.
func (l *lender) newLoan(r *pubsubpb.ReceivedMessage, from flow, began time.Time) *loan {
	raw := r.GetMessage()
	ours := from == flowBack
	if ours {
		raw = unfolded(raw)
	}
	d := &loan{Raw: &lent{PubsubMessage: raw, ackID: r.GetAckId(), flow: from}, Body: read(raw), Since: began, Ends: began.Add(l.broker.conf.MaxLease)}
	d.Ref, d.RefScope = r.GetMessage().GetMessageId(), int(from)
	if l.source.ordering {
		d.Key = raw.GetOrderingKey()
	}
	c, err := capture(raw.GetAttributes(), l.source.queue)
	d.Body.Origin = origin(raw, c, ours, l.names().shortTopic(l.source.topic), l.source.queue)
	if !ours { // whoever publishes to the topic can write one
		c = c.History(d.Body.Origin)
	}
	deliveries := broker.Deliveries(int64(r.GetDeliveryAttempt()))
	d.Known = broker.Facts{
		Redelivered: deliveries > 1, Capture: c, CaptureErr: err,
		Oversize: len(raw.GetAttributes()) > maxAttributes-reserve,
	}
	if !l.source.counted() { // a count of a policy that we may not read would charge releases as crashes
		deliveries = 0
	}
	d.Body.Attempt, d.Known.Crashes = broker.Count(c, deliveries, l.source.counted())
	if c != nil {
		d.Body.Lap = c.Lap
	}
	d.Body.Redelivered = d.Known.Redelivered
	return d
}

// Probe implements [lease.Lender]. It looks up the source and its places again: an open connection does not prove that
// messages arrive, and a topic without its subscription keeps nothing. Responses to pulls are monitored all the time.
func (l *lender) Probe(ctx context.Context) error {
	f, err := l.conn.find(ctx, l.source.source)
	switch {
	case errors.Is(err, broker.ErrMissing), errors.Is(err, broker.ErrMismatch):
		return fmt.Errorf("%w: %w", broker.ErrDetached, err)
	case err != nil:
		return err
	case f.counted() != l.source.counted(), f.topic != l.source.topic, f.deadline < l.source.deadline:
		return fmt.Errorf("gcppubsub: subscription %s was changed: %w", l.source.queue, broker.ErrDetached)
	}
	for _, suffix := range l.source.kinds(len(l.sub.Rungs)) {
		if err := l.probePlace(ctx, suffix); err != nil && !errors.Is(err, broker.ErrPermission) {
			return err
		}
	}
	return nil
}

func (l *lender) probePlace(ctx context.Context, suffix string) error {
	at := l.names().place(l.source.source, suffix)
	sub, err := l.conn.subscription(ctx, at.subscription())
	switch {
	case errors.Is(err, broker.ErrMissing):
		return fmt.Errorf("%w: %w", broker.ErrDetached, err)
	case err == nil && suffix == backSuffix && deadlineOf(sub) < l.source.deadline: // our renewals would come too late
		return fmt.Errorf("gcppubsub: subscription %s was changed: %w", at.id, broker.ErrDetached)
	}
	return err
}

// Ack implements [lease.Lender].
func (l *lender) Ack(d *loan, done func(error)) { l.acks[d.Raw.flow].add(ended{d, done}) }

// Return implements [lease.Lender]. Pub/Sub counts the delivery. The wait is rounded up to whole seconds.
func (l *lender) Return(d *loan, wait time.Duration, done func(error)) {
	seconds := int32((wait + time.Second - 1) / time.Second)
	l.work(func() {
		// Not the session's context: as with an acknowledgement, a stop must not interrupt this.
		err := l.conn.lease(context.Background(), l.subscriptions[d.Raw.flow], []string{d.Raw.ackID}, seconds)[d.Raw.ackID]
		if err == nil && d.Raw.streamed && seconds > 0 {
			l.asleep.Add(1)
		}
		done(outcome(err))
	})
}

// outcome classifies the response to a settlement.
func outcome(err error) error {
	switch {
	case err == nil:
		return nil
	case permanent(err):
		return fmt.Errorf("%w: %w", lease.ErrGone, err)
	}
	return fmt.Errorf("%w: %w", lease.ErrBusy, err)
}

// permanent reports whether a call for one delivery can never succeed: exactly-once
// delivery has given the message to somebody else, or will.
func permanent(err error) bool {
	return err != nil && (strings.Contains(err.Error(), "PERMANENT_FAILURE") || code(err) == codes.InvalidArgument)
}

// work carries out a call in the background. It blocks while callsAtOnce calls are in flight.
func (l *lender) work(call func()) {
	l.workers <- struct{}{}
	l.loans.Go(func() {
		defer func() { <-l.workers }()
		call()
	})
}

// Renew implements [lease.Lender]. It uses the subscription's ack deadline, so the owner decides how soon a dead process is
// noticed.
func (l *lender) Renew(list []*loan) []error {
	errs := make([]error, len(list))
	for from, ids := range idsOf(list) {
		failed := lease.Insist(l.over, l.source.deadline, func(ctx context.Context) (map[string]error, bool) {
			failed := l.conn.lease(ctx, l.subscriptions[from], ids, l.leaseSeconds())
			return failed, len(failed) == 0
		})
		for i, d := range list {
			if err := failed[d.Raw.ackID]; err != nil && d.Raw.flow == flow(from) {
				errs[i] = outcome(err)
			}
		}
	}
	return errs
}

func (l *lender) leaseSeconds() int32 { return int32(l.source.deadline / time.Second) }

// GiveBack implements [lease.Lender]. It sends a nack, which Pub/Sub counts like an expired lease. If the connection is
// lost, the next session of this process gives the messages back, since the lease may be long.
func (l *lender) GiveBack(ctx context.Context, list []*loan) {
	for from, ids := range idsOf(list) {
		if len(ids) == 0 {
			continue
		}
		failed := l.conn.lease(ctx, l.subscriptions[from], ids, 0)
		if l.conn.alive() {
			continue
		}
		var lost []lostDelivery
		for _, d := range list {
			if d.Raw.flow == flow(from) && failed[d.Raw.ackID] != nil {
				lost = append(lost, lostDelivery{l.subscriptions[from], d.Raw.ackID, d.Until()})
			}
		}
		l.broker.lose(l.source.source, lost)
	}
}

func idsOf(list []*loan) (ids [flows][]string) {
	for _, d := range list {
		ids[d.Raw.flow] = append(ids[d.Raw.flow], d.Raw.ackID)
	}
	return ids
}
