package rabbitmq

import (
	"context"
	"encoding/json"
	"strings"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
	"github.com/holdfast-mq/holdfast/topology"
)

// A consumer tells the failure store how each replayed message has fared by a receipt (a [broker.News] as JSON). Each
// store has a queue for its receipts. It picks a short name, the box, from which that queue's name and routing key are
// derived. Receipts are best effort, and may be dropped.
//
// Consumers send receipts to the exchange of their own namespace.

const (
	// maxReceipts is how many receipts of a session may wait for the broker. More are dropped.
	maxReceipts = 20_000

	// receiptRestartDelay is the least time between the starts of two publishers of one session's receipts, because
	// each that fails may cost a line in the broker's log. Receipts are dropped meanwhile.
	receiptRestartDelay = 10 * time.Second
)

// Collect implements [broker.Collector]: it declares a receipt queue, and passes its receipts to keep in batches. The
// first call of keep is empty, and comes once the queue exists. Receipts come from the consumers of the Broker's own
// namespace, and of those given to [Broker.CollectFrom].
func (b *Broker) Collect(ctx context.Context, box string, limits broker.Batch, keep func(context.Context, []broker.News) error) error {
	if err := broker.CheckReceiptQueue(box); err != nil {
		return err
	}
	queue := namesOf(b.conf.Namespace).ReceiptQueue(box)
	if err := b.withDeclarer(ctx, queue, func(d *declarer) error { return d.declareTopology(d.DeclaresReceiptQueue(box)) }); err != nil {
		return err
	}
	if err := keep(ctx, nil); err != nil {
		return err
	}
	b.queueInfos.set(queue, queueInfo{queueType: queueClassic}) // it was just declared as such, so no lookup need ask
	// A drain reads the queue in batches, and acknowledges each after store has kept it. KeepReceipts decodes the receipts.
	return (&queueDrain{broker: b, queue: queue, queueType: queueClassic, batchLimits: limits, store: broker.KeepReceipts(keep)}).run(ctx)
}

// CollectFrom routes the receipts of another namespace's consumers to the receipt queue of box, which it creates if
// necessary. The binding lasts as long as that queue. It needs the read permission on that namespace's exchange.
func (b *Broker) CollectFrom(ctx context.Context, box, namespace string) error {
	if err := broker.CheckReceiptQueue(box); err != nil {
		return err
	}
	queue, other := namesOf(b.conf.Namespace).ReceiptQueue(box), namesOf(namespace)
	return b.withDeclarer(ctx, queue, func(d *declarer) error {
		t := d.DeclaresReceiptQueue(box) // the receipt queue, with its binding in our own namespace
		t.Bindings = append(t.Bindings, topology.Binding{Source: other.Exchange(), Destination: queue, Key: other.ReceiptQueue(box)})
		return d.declareTopology(t)
	})
}

// receiptPublisher publishes the receipts of a session. They have their own channel: confirms are read in order, so the
// copy of a failed message would otherwise wait for the receipt queue.
type receiptPublisher struct {
	inflight inflightCounter // the receipts that have no outcome yet

	mu        sync.Mutex
	publisher *publisher // nil before the first receipt
	startedAt time.Time
}

// SendReceipt implements [broker.ReceiptSender]: it publishes a receipt without waiting. It starts a publisher on first use,
// and replaces one that has failed.
func (s *session) SendReceipt(box string, n broker.News) {
	r := &s.receipts
	body, err := json.Marshal(n)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil || s.ctx.Err() != nil || r.inflight.n.Load() >= maxReceipts {
		return
	}
	if r.needsPublisher() {
		// A failure of this publisher ends only ctx, not the session. Its policy is that of a producer, which resends
		// nothing, and its notices are ignored.
		ctx, cancel := context.WithCancelCause(s.ctx)
		r.publisher = newPublisher(ctx, s.conns.publish, outletErrorPolicy{s.names.Exchange()}, func(broker.Notice) {}, cancel)
		r.startedAt = time.Now()
		go r.publisher.run()
	}
	r.inflight.add()
	r.publisher.publish(&publishRequest{
		exchange: s.names.Exchange(), key: s.names.ReceiptQueue(box), done: func(error) { r.inflight.done() },
		// The publisher adds a header.
		msg: amqp.Publishing{Headers: amqp.Table{}, Body: body, DeliveryMode: amqp.Persistent},
	})
}

func (r *receiptPublisher) needsPublisher() bool {
	if r.publisher == nil {
		return true
	}
	return r.failed() && time.Since(r.startedAt) > receiptRestartDelay
}

// failed reports whether the publisher has ended. While the session runs, only a failure ends it.
func (r *receiptPublisher) failed() bool {
	select {
	case <-r.publisher.exited:
		return true
	default:
		return false
	}
}

// flush gives the last receipts a moment to leave.
func (r *receiptPublisher) flush(ctx context.Context) {
	select {
	case <-r.inflight.wait():
	case <-ctx.Done():
	case <-time.After(closeGrace):
	}
}

// stop ends the publisher, and waits for it. It is called after the session has ended.
func (r *receiptPublisher) stop() {
	r.mu.Lock()
	out := r.publisher
	r.mu.Unlock()
	if out != nil {
		out.stop()
	}
}

// An operator who replays failed messages can wait to see how they fare. The command then declares a temporary queue,
// named after the replay's id. A consumer finds that id in a message's headers, and publishes the outcome (a
// [broker.News] as JSON) to that queue. Outcomes are best effort.

// watchQueue names the queue for the outcomes of a replay. The name is also its key at the namespace's exchange. The id
// may come from a forged header, so ok is false for any id that could lead to another queue.
func (n names) watchQueue(replay string) (name string, ok bool) {
	name = n.Exchange() + ".watch." + replay
	_, kept := topology.SourceOf(name) // the id "parked" or "hold" would name a queue of the source <namespace>.watch
	isOneWord := replay != "" && !strings.Contains(replay, ".")
	return name, !kept && isOneWord && len(name) <= wire.MaxShortString
}

// maxReplayOutcomeBytes bounds the outcomes that wait to be published; more are dropped. The prefetch does not bound
// them, because their messages are already acknowledged.
const maxReplayOutcomeBytes = 4 << 20

// ReportOutcome implements [broker.OutcomeReporter]: it reports the outcome of a replayed message.
func (s *session) ReportOutcome(replay string, n broker.News) {
	if !s.returnRoute.mayPublish() {
		return
	}
	key, ok := s.names.watchQueue(replay)
	body, err := json.Marshal(n)
	if !ok || err != nil || s.replayOutcomeBytes.Load() >= maxReplayOutcomeBytes {
		return
	}
	size := int64(len(body))
	s.replayOutcomeBytes.Add(size)
	s.copies.publish(&publishRequest{
		exchange: s.names.Exchange(), key: key, done: func(error) { s.replayOutcomeBytes.Add(-size) },
		msg: amqp.Publishing{Headers: amqp.Table{}, Body: body},
	})
}

// Watch implements [broker.Watcher]: it calls report with each outcome of the replay, until stop is called. Its queue
// is exclusive to this connection, and is deleted with it.
func (b *Broker) Watch(ctx context.Context, replay string, report func(broker.News)) (stop func(), err error) {
	if err := b.acquire(); err != nil {
		return nil, err
	}
	defer b.connUsers.Done()
	c, err := b.consume.get(ctx)
	if err != nil {
		return nil, err
	}
	l := b.layout(c, broker.Subscription{})
	name, ok := l.watchQueue(replay)
	if !ok {
		return nil, classified(broker.ErrConfig, "%.40q is not a replay id", replay)
	}
	d := &declarer{layout: l, ctx: ctx, conn: c}
	if err := d.declareExchange(l.Declares().Exchanges[0]); err != nil { // the namespace's own exchange
		return nil, err
	}
	var feed <-chan amqp.Delivery
	needs := []grant{{Right: "configure", Kind: "queue", Name: name}, {Right: "write", Kind: "queue", Name: name}, {Right: "read", Kind: "queue", Name: name}, {Right: "read", Kind: "exchange", Name: l.Exchange()}}
	err = d.request("news of the replay", needs, func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare(name, notDurable, autoDelete, exclusive, awaitReply, nil)
		if err == nil {
			err = ch.QueueBind(name, name, l.Exchange(), awaitReply, nil)
		}
		if err == nil {
			feed, err = ch.Consume(name, "", autoAck, exclusive, allowLocal, awaitReply, nil)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	go func() {
		for m := range feed {
			var n broker.News
			if json.Unmarshal(m.Body, &n) == nil {
				report(n)
			}
		}
	}()
	return d.close, nil
}
