package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/jetstream"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
)

// ackWait is how long the messages of a killed consumer stay away. With 2 s, a machine that stalled
// let them lapse again and again, until innocent ones were parked.
const ackWait = 10 * time.Second

// jetStreamSandbox is a sandbox on JetStream.
type jetStreamSandbox struct {
	url       string
	name      string
	addresses []string
}

func newJetStreamSandbox(url, name string) (sandbox, error) {
	j := jetStreamSandbox{url: url, name: name}
	for server := range strings.SplitSeq(url, ",") {
		server = strings.TrimSpace(server)
		if !strings.Contains(server, "://") {
			server = "nats://" + server
		}
		u, err := address.Parse(server)
		if err != nil {
			return nil, fmt.Errorf("%w: the broker's URL: %w", broker.ErrConfig, err)
		}
		j.addresses = append(j.addresses, net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "4222")))
	}
	return j, nil
}

// stream names a stream as the driver does.
func (j jetStreamSandbox) stream(suffix string) string {
	return strings.ReplaceAll(j.name, ".", "_") + "-" + suffix
}

func (j jetStreamSandbox) queue() string { return j.stream("in") + "/work" }
func (j jetStreamSandbox) publishTarget() (destination, key string) {
	return j.stream("in"), j.name + ".in"
}
func (j jetStreamSandbox) servers() []string       { return j.addresses }
func (j jetStreamSandbox) forgetsDeliveries() bool { return true }

// proxyDialer dials a proxy, whichever server is meant. With only another URL, the client would check
// the wrong name in a certificate, and could go around the proxy to a server that it has heard of.
type proxyDialer string

func (d proxyDialer) Dial(network, _ string) (net.Conn, error) {
	return net.DialTimeout(network, string(d), requestTimeout)
}

func (j jetStreamSandbox) open(ctx context.Context, proxy string) (driver, error) {
	conf := jetstream.Config{URL: j.url, Namespace: j.name, Name: connectionName}
	if proxy != "" {
		conf.Options = []nats.Option{nats.SetCustomDialer(proxyDialer(proxy))}
	}
	return jetstream.Open(ctx, conf)
}

// withConn runs the calls on a connection of their own.
func (j jetStreamSandbox) withConn(ctx context.Context, calls func(context.Context, natsjs.JetStream) error) error {
	ctx, refuse := context.WithCancelCause(ctx)
	defer refuse(nil)
	// A forbidden request gets no answer. The server only complains beside it.
	conn, err := nats.Connect(j.url, nats.Name(connectionName), nats.Timeout(requestTimeout), nats.NoReconnect(),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) {
			if errors.Is(err, nats.ErrPermissionViolation) {
				refuse(fmt.Errorf("%w: %w", broker.ErrPermission, err))
			}
		}))
	if err != nil {
		return fmt.Errorf("%w: %w", broker.ErrUnreachable, err)
	}
	defer conn.Close()
	js, err := natsjs.New(conn)
	if err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := calls(limited, js); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

func (j jetStreamSandbox) create(ctx context.Context, replicas int) error {
	stream, subject := j.publishTarget()
	return j.withConn(ctx, func(ctx context.Context, js natsjs.JetStream) error {
		s, err := js.CreateStream(ctx, natsjs.StreamConfig{Name: stream, Subjects: []string{subject}, Retention: natsjs.WorkQueuePolicy, Replicas: replicas})
		if err == nil {
			_, err = s.CreateConsumer(ctx, natsjs.ConsumerConfig{Durable: "work", AckPolicy: natsjs.AckExplicitPolicy, AckWait: ackWait, MaxDeliver: -1})
		}
		return err
	})
}

func (j jetStreamSandbox) remove(ctx context.Context, receiptQueue string) error {
	err := cmp.Or(j.deleteStream(ctx, "in"), j.deleteStream(ctx, "work"), j.deleteParked(ctx))
	if receiptQueue != "" {
		err = cmp.Or(err, j.deleteStream(ctx, "box-"+receiptQueue))
	}
	return err
}

func (j jetStreamSandbox) deleteStream(ctx context.Context, suffix string) error {
	return j.withConn(ctx, func(ctx context.Context, js natsjs.JetStream) error {
		if err := js.DeleteStream(ctx, j.stream(suffix)); !errors.Is(err, natsjs.ErrStreamNotFound) {
			return err
		}
		return nil
	})
}

func (j jetStreamSandbox) deleteParked(ctx context.Context) error {
	return j.deleteStream(ctx, "parked")
}

// fillParked lets the stream take no message above one byte. A limit on its length would make
// the server delete what is there.
func (j jetStreamSandbox) fillParked(ctx context.Context, full bool) error {
	return j.withConn(ctx, func(ctx context.Context, js natsjs.JetStream) error {
		s, err := js.Stream(ctx, j.stream("parked"))
		if err != nil {
			return err
		}
		conf := s.CachedInfo().Config
		conf.MaxMsgSize = -1
		if full {
			conf.MaxMsgSize = 1
		}
		_, err = js.UpdateStream(ctx, conf)
		return err
	})
}

func (j jetStreamSandbox) maxMessageSize(ctx context.Context) (size int, err error) {
	err = j.withConn(ctx, func(_ context.Context, js natsjs.JetStream) error {
		size = int(js.Conn().MaxPayload())
		return nil
	})
	return size, err
}
