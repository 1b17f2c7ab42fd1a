package demo

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker/jetstream"
	"github.com/holdfast-mq/holdfast/internal/embedded"
)

const (
	sourceStream   = "orders"
	sourceConsumer = "billing"
	sourceSubject  = sourceStream + ".created"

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

// OpenEmbedded starts the broker in the demo's folder, and creates the stream and the consumer for the orders. listen
// is as in [embedded.Options].
func OpenEmbedded(ctx context.Context, dir, listen string) (*Embedded, error) {
	server, err := embedded.Start(BrokerIn(dir), embedded.Options{Listen: listen, NoSync: true})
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
	return s.createSource(ctx)
}

func (s *Embedded) createSource(ctx context.Context) error {
	_, err := s.js.CreateOrUpdateStream(ctx, natsjs.StreamConfig{
		Name: sourceStream, Subjects: []string{sourceStream + ".>"}, Retention: natsjs.WorkQueuePolicy, Duplicates: dedupWindow,
	})
	if err != nil {
		return err
	}
	const unlimited = -1
	_, err = s.js.CreateOrUpdateConsumer(ctx, sourceStream, natsjs.ConsumerConfig{
		Durable: sourceConsumer, AckPolicy: natsjs.AckExplicitPolicy, AckWait: ackWait, MaxDeliver: unlimited,
	})
	return err
}

// Queue implements [Backend].
func (s *Embedded) Queue() string { return sourceStream + "/" + sourceConsumer }

// Send implements [Backend].
func (s *Embedded) Send(ctx context.Context, id string, body []byte) error {
	_, err := s.js.Publish(ctx, sourceSubject, body, natsjs.WithMsgID(id))
	return err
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
