package demo

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker/jetstream"
	"github.com/holdfast-mq/holdfast/internal/app/embedded"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

const (
	stream   = "orders"
	consumer = "billing"
	subject  = stream + ".created"

	storeFile = "store.db"

	// ackWait is how long the next run waits for the unacknowledged messages of a killed run.
	ackWait = 3 * time.Second

	// dedupWindow is how long the broker remembers an order's id. A killed run may have sent an order without recording
	// it, and the next run sends it again, so this must outlast the gap between them. After a restart, the broker
	// remembers only the ids of messages that still wait.
	dedupWindow = 24 * time.Hour
)

// Embedded is a [Backend] on Holdfast's built-in NATS server, which runs in this process.
type Embedded struct {
	*jetstream.Broker
	server *embedded.Server
	client *nats.Conn // the shop's own connection
	js     natsjs.JetStream
}

// LedgerIn is the path of the ledger in a demo's folder.
func LedgerIn(dir string) string { return filepath.Join(dir, "ledger") }

// StoreIn is the URL of the failure store in a demo's folder.
func StoreIn(dir string) string {
	return "sqlite:" + strings.ReplaceAll(filepath.Join(dir, storeFile), "%", "%25")
}

// OpenStore opens the database of [StoreIn].
func OpenStore(ctx context.Context, dir string) (*sqlite.Store, error) {
	return sqlite.Open(ctx, sqlite.Config{Path: filepath.Join(dir, storeFile)})
}

// BrokerIn is the folder of the embedded broker in a demo's folder.
func BrokerIn(dir string) string { return filepath.Join(dir, "broker") }

// OpenEmbedded starts the broker in the demo's folder, and creates the stream and the consumer for the orders. listen
// is as in [embedded.Options].
func OpenEmbedded(ctx context.Context, dir, listen string) (*Embedded, error) {
	server, err := embedded.Start(BrokerIn(dir), embedded.Options{Listen: listen})
	if err != nil {
		return nil, err
	}
	s := &Embedded{server: server}
	if err := s.open(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *Embedded) open(ctx context.Context) (err error) {
	if s.Broker, err = jetstream.Open(ctx, jetstream.Config{InProcess: s.server, Name: "holdfast demo"}); err != nil {
		return err
	}
	if s.client, err = nats.Connect("", nats.InProcessServer(s.server), nats.Name("the shop")); err != nil {
		return err
	}
	if s.js, err = natsjs.New(s.client); err != nil {
		return err
	}
	return s.makeSource(ctx)
}

func (s *Embedded) makeSource(ctx context.Context) error {
	_, err := s.js.CreateOrUpdateStream(ctx, natsjs.StreamConfig{
		Name: stream, Subjects: []string{stream + ".>"}, Retention: natsjs.WorkQueuePolicy, Duplicates: dedupWindow,
	})
	if err != nil {
		return err
	}
	_, err = s.js.CreateOrUpdateConsumer(ctx, stream, natsjs.ConsumerConfig{
		Durable: consumer, AckPolicy: natsjs.AckExplicitPolicy, AckWait: ackWait, MaxDeliver: -1,
	})
	return err
}

// Queue implements [Backend].
func (s *Embedded) Queue() string { return stream + "/" + consumer }

// Send implements [Backend].
func (s *Embedded) Send(ctx context.Context, id string, body []byte) error {
	_, err := s.js.Publish(ctx, subject, body, natsjs.WithMsgID(id))
	return err
}

// Underway implements [Backend]. It asks JetStream's consumers rather than the streams, because after a kill a stream
// can keep an acknowledged message that is never delivered again.
//
// Holdfast retries an order by scheduling a copy in a stream of its own. When the copy is due, a second consumer
// delivers it, and if it fails again, a new copy is scheduled. Separate counts can miss a copy that moves meanwhile. So
// Underway reads that consumer before and after the schedules, and trusts a total of zero only if the consumer has
// delivered nothing in between. The source needs one read, since nothing returns to it.
func (s *Embedded) Underway(ctx context.Context) (int, error) {
	total, _, err := s.outstanding(ctx, stream, consumer, subject)
	if err != nil {
		return 0, err
	}
	retryStream, retryConsumer := jetstream.DefaultNamespace+"-work", stream+"+"+consumer
	dueSubject := jetstream.DefaultNamespace + ".back." + stream + "." + consumer
	for {
		dueBefore, deliveredBefore, err := s.outstanding(ctx, retryStream, retryConsumer, dueSubject)
		if err != nil {
			return 0, err
		}
		scheduled, err := s.scheduled(ctx, retryStream)
		if err != nil {
			return 0, err
		}
		dueAfter, deliveredAfter, err := s.outstanding(ctx, retryStream, retryConsumer, dueSubject)
		total += scheduled + max(dueBefore, dueAfter)
		if err != nil || total > 0 || deliveredAfter == deliveredBefore {
			return total, err
		}
	}
}

// outstanding returns a consumer's pending and unacknowledged messages, and its total of deliveries.
func (s *Embedded) outstanding(ctx context.Context, stream, consumerName, subject string) (messages int, delivered uint64, err error) {
	newest, err := s.lastSequence(ctx, stream, subject)
	if err != nil {
		return 0, 0, fmt.Errorf("demo: counting what is under way: %w", err)
	}
	c, err := s.js.Consumer(ctx, stream, consumerName)
	if errors.Is(err, natsjs.ErrStreamNotFound) || errors.Is(err, natsjs.ErrConsumerNotFound) {
		return 0, 0, nil // Holdfast creates its stream and its consumer only when the service attaches
	}
	if err != nil {
		return 0, 0, fmt.Errorf("demo: counting what is under way: %w", err)
	}
	info := c.CachedInfo()
	pending := int(info.NumPending)
	if newest > info.Delivered.Stream {
		pending = max(pending, 1) // a consumer counts a message only some time after the stream has stored it
	}
	return pending + info.NumAckPending, info.Delivered.Consumer, nil
}

// lastSequence is the sequence of the last message with a subject, or 0 if there is none.
func (s *Embedded) lastSequence(ctx context.Context, streamName, subject string) (uint64, error) {
	m := &natsjs.RawStreamMsg{}
	str, err := s.js.Stream(ctx, streamName)
	if err == nil && str.CachedInfo().State.Msgs > 0 { // a stream that is being created may not answer a read
		m, err = str.GetLastMsgForSubject(ctx, subject)
	}
	switch {
	case errors.Is(err, natsjs.ErrStreamNotFound), errors.Is(err, natsjs.ErrMsgNotFound):
		return 0, nil
	case err != nil:
		return 0, err
	}
	return m.Sequence, nil
}

// scheduled counts the copies of failed orders that are not due yet.
func (s *Embedded) scheduled(ctx context.Context, streamName string) (n int, err error) {
	str, err := s.js.Stream(ctx, streamName)
	if errors.Is(err, natsjs.ErrStreamNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("demo: counting what waits: %w", err)
	}
	info, err := str.Info(ctx, natsjs.WithSubjectFilter(jetstream.DefaultNamespace+".wait.>"))
	if err != nil {
		return 0, fmt.Errorf("demo: counting what waits: %w", err)
	}
	for _, messages := range info.State.Subjects {
		n += int(messages)
	}
	return n, nil
}

// Close implements [Backend]; it stops the broker, too. A second call returns
// nil.
func (s *Embedded) Close() error {
	var err error
	if s.Broker != nil {
		err = s.Broker.Close()
	}
	if s.client != nil {
		s.client.Close()
	}
	return errors.Join(err, s.server.Close())
}
