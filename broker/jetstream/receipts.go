package jetstream

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// When a failure store replays a message, the consumer reports the outcome in a receipt ([broker.News]). Receipts wait
// in a queue of the store, which the interfaces call its box.

// receiptSubject returns the subject of a receipt queue. Each queue has its own stream, which only Collect creates. So
// nothing is stored if a producer makes up a queue's name in a message's headers.
func (n names) receiptSubject(name string) string { return n.ns + ".box." + name }

// receiptStream drops its oldest receipts at its limits. It has no MaxBytes, which a server would reserve.
func receiptStream(n names, box string, replicas int) jetstream.StreamConfig {
	return jetstream.StreamConfig{
		Name: strings.ReplaceAll(n.ns, ".", "_") + "-box-" + box, Description: "Holdfast: receipts for a failure store",
		Subjects: []string{n.receiptSubject(box)}, Retention: jetstream.WorkQueuePolicy, Storage: jetstream.FileStorage, Replicas: replicas,
		MaxMsgs: 1_000_000, MaxAge: 7 * 24 * time.Hour, MaxMsgSize: 32 << 10,
	}
}

// SendReceipt implements [broker.ReceiptSender].
func (s *session) SendReceipt(box string, outcome broker.News) {
	s.conn.receipts.send(s.conn.nc, box, outcome)
}

// Collect consumes a receipt queue, and implements [broker.Collector].
func (b *Broker) Collect(ctx context.Context, box string, limits broker.Batch, keep func(context.Context, []broker.News) error) error {
	if err := broker.CheckReceiptQueue(box); err != nil {
		return err
	}
	c, err := b.connection(ctx)
	if err != nil {
		return err
	}
	want := receiptStream(b.names, box, b.conf.Replicas)
	if _, err = c.stream(ctx, want.Name); errors.Is(err, broker.ErrMissing) {
		err = c.makeStream(ctx, want)
	}
	if err != nil {
		return err
	}
	consumer := source{want.Name, "collect"}
	if err := c.makeConsumer(ctx, consumer, drainConfig(consumer, b.names.receiptSubject(box), want.Description)); err != nil {
		return err
	}
	reader := &drainReader{formats: &b.formats, conn: c, names: b.names, queue: consumer.String(), ref: queueRef{source: consumer}}
	if err := reader.open(ctx, consumer); err != nil {
		return err
	}
	return sift.Collect(ctx, reader, limits, keep)
}

// A command that replays messages can wait to learn how each one ended. Consumers publish those outcomes
// ([broker.News]) over core NATS, under a subject that ends in the replay's id.

const watchInfix = ".watch."

// watch is the subject for the outcomes of a replay. No stream keeps it.
func (n names) watch(replay string) string { return n.ns + watchInfix + replay }

// ReportOutcome publishes the outcome of a replayed message, and implements [broker.OutcomeReporter].
func (s *session) ReportOutcome(replay string, n broker.News) {
	if validName(replay) {
		s.conn.watchers.send(s.conn.nc, replay, n)
	}
}

// deniedBackoff is how long outcomes are dropped after a permission error.
const deniedBackoff = 10 * time.Second

// outcomePublisher publishes replay outcomes under one subject prefix. The server logs each publish that it refuses, so
// after a refusal it pauses for [deniedBackoff]. The pause covers the whole prefix, because the last token comes from a
// message's header, which any producer can vary.
type outcomePublisher struct {
	prefix   string
	deniedAt atomic.Pointer[time.Time]
}

func (a *outcomePublisher) send(nc *nats.Conn, name string, n broker.News) {
	if at := a.deniedAt.Load(); at != nil && time.Since(*at) < deniedBackoff {
		return
	}
	if body, err := json.Marshal(n); err == nil {
		_ = nc.Publish(a.prefix+name, body) // best effort
	}
}

// onDenied gets the text of each permission violation.
func (a *outcomePublisher) onDenied(text string) {
	if strings.Contains(text, `Publish to "`+a.prefix) {
		a.deniedAt.Store(new(time.Now()))
	}
}

// Watch subscribes to the outcomes of a replay, and implements [broker.Watcher].
func (b *Broker) Watch(ctx context.Context, replay string, onOutcome func(broker.News)) (stop func(), err error) {
	if !validName(replay) {
		return nil, fmt.Errorf("%w: jetstream: %.40q is not a replay id", broker.ErrConfig, replay)
	}
	c, err := b.connection(ctx)
	if err != nil {
		return nil, err
	}
	subscription, err := c.nc.Subscribe(b.names.watch(replay), func(m *nats.Msg) {
		var n broker.News
		if json.Unmarshal(m.Data, &n) == nil {
			onOutcome(n)
		}
	})
	if err != nil {
		return nil, classify("hear of the replay", err)
	}
	if err := c.checkSubscribePermission(ctx, subscription.Subject); err != nil {
		return nil, err
	}
	return func() { _ = subscription.Unsubscribe() }, nil
}
