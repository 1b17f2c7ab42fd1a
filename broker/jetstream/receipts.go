package jetstream

// When a failure store replays a message, the consumer reports the outcome in a receipt ([broker.News]). Receipts wait
// in a queue of the store, which the interfaces call its box.

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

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

// Receipt implements [broker.Receipter].
func (s *session) Receipt(box string, outcome broker.News) {
	s.conn.receipts.send(s.conn.nc, box, outcome)
}

// Collect consumes a receipt queue, and implements [broker.Collector].
func (b *Broker) Collect(ctx context.Context, box string, limits broker.Batch, keep func(context.Context, []broker.News) error) error {
	if err := broker.CheckBox(box); err != nil {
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
	reader := &drainReader{conn: c, names: b.names, queue: consumer.String(), ref: queueRef{source: consumer}}
	if err := reader.open(ctx, consumer); err != nil {
		return err
	}
	return sift.Collect(ctx, reader, limits, keep)
}
