package main

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// On JetStream, Holdfast's queue is a durable consumer of a stream, and is named STREAM/CONSUMER. The application
// creates both.
const (
	stream   = "ORDERS"
	consumer = "billing"
	queue    = stream + "/" + consumer
)

// orders maps message ids to bodies. Order 3 will be declined, order 4 is not valid JSON, and order 5 fails once.
var orders = map[string]string{
	"order-1": `{"ID":1,"Amount":9.99}`, "order-2": `{"ID":2,"Amount":20}`, "order-3": `{"ID":3,"Amount":-1}`,
	"order-4": `{"ID":4,"Amount":`, "order-5": `{"ID":5,"Amount":5}`,
}

// embeddedServer is a NATS server that only this process can reach. Only one process at a time may use its folder.
type embeddedServer struct{ *server.Server }

func startServer(dir string) (embeddedServer, error) {
	s, err := server.NewServer(&server.Options{DontListen: true, JetStream: true, StoreDir: dir, NoLog: true, NoSigs: true})
	if err != nil {
		return embeddedServer{}, err
	}
	s.Start()
	if !s.ReadyForConnections(10 * time.Second) {
		s.Shutdown()
		return embeddedServer{}, errors.New("the NATS server does not get ready")
	}
	return embeddedServer{s}, nil
}

func (e embeddedServer) stop() {
	e.Shutdown()
	e.WaitForShutdown()
}

// publishOrders plays the rest of the system, which does not use Holdfast. It creates the stream and the consumer, and
// publishes the orders with the plain NATS client.
func (e embeddedServer) publishOrders(ctx context.Context) error {
	conn, err := nats.Connect("", nats.InProcessServer(e))
	if err != nil {
		return err
	}
	defer conn.Close()
	js, err := jetstream.New(conn)
	if err != nil {
		return err
	}
	if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: stream, Subjects: []string{"orders.*"}}); err != nil {
		return err
	}
	if _, err := js.CreateConsumer(ctx, stream, jetstream.ConsumerConfig{Durable: consumer, AckPolicy: jetstream.AckExplicitPolicy}); err != nil {
		return err
	}
	for id, body := range orders {
		if _, err := js.Publish(ctx, "orders.created", []byte(body), jetstream.WithMsgID(id)); err != nil {
			return err
		}
	}
	return nil
}
