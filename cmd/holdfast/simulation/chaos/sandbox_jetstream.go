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

// ackWait is how long the server waits before it redelivers the messages of a killed consumer. A short wait such as 2 s
// expires again and again on a machine that stalls, until Holdfast parks healthy messages as the cause of crashes.
const ackWait = 10 * time.Second

// jetStreamSandbox is a [sandbox] on JetStream. The source is the consumer "work" of the stream NAME-in. Holdfast's
// driver adds the streams NAME-work for retries, and NAME-parked for messages that have finally failed.
type jetStreamSandbox struct {
	url       string
	name      string   // of the run
	addresses []string // of the servers, as host:port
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

// stream returns the name of one of the run's streams, spelt as the driver spells it.
func (j jetStreamSandbox) stream(suffix string) string {
	return strings.ReplaceAll(j.name, ".", "_") + "-" + suffix
}

func (j jetStreamSandbox) queue() string { return j.stream("in") + "/work" }
func (j jetStreamSandbox) publishTarget() (destination, key string) {
	return j.stream("in"), j.name + ".in"
}
func (j jetStreamSandbox) servers() []string       { return j.addresses }
func (j jetStreamSandbox) forgetsDeliveries() bool { return true }

// proxyDialer dials the proxy at this address, whichever server the client asks for. Putting the proxy into the URL
// would not do: the client would check the wrong name in a certificate, and could bypass the proxy to reach a server
// that the cluster has advertised.
type proxyDialer string

func (d proxyDialer) Dial(network, _ string) (net.Conn, error) {
	return net.DialTimeout(network, string(d), requestTimeout)
}

func (j jetStreamSandbox) open(ctx context.Context, proxy string) (driver, error) {
	conf := jetstream.Config{URL: j.url, Namespace: j.name, Name: connectionName}
	if proxy != noProxy {
		conf.Options = []nats.Option{nats.SetCustomDialer(proxyDialer(proxy))}
	}
	return jetstream.Open(ctx, conf)
}

// withConn runs the calls on a connection of their own.
func (j jetStreamSandbox) withConn(ctx context.Context, calls func(context.Context, natsjs.JetStream) error) error {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	// The server does not answer a forbidden request, and only reports an asynchronous error. So that error ends ctx.
	conn, err := nats.Connect(j.url, nats.Name(connectionName), nats.Timeout(requestTimeout), nats.NoReconnect(),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) {
			if errors.Is(err, nats.ErrPermissionViolation) {
				abort(fmt.Errorf("%w: %w", broker.ErrPermission, err))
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
			const unlimited = -1
			_, err = s.CreateConsumer(ctx, natsjs.ConsumerConfig{Durable: "work", AckPolicy: natsjs.AckExplicitPolicy, AckWait: ackWait, MaxDeliver: unlimited})
		}
		return err
	})
}

func (j jetStreamSandbox) remove(ctx context.Context, receiptQueueID string) error {
	err := cmp.Or(j.deleteStream(ctx, "in"), j.deleteStream(ctx, "work"), j.deleteParked(ctx))
	if receiptQueueID != "" {
		err = cmp.Or(err, j.deleteStream(ctx, "box-"+receiptQueueID))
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

// fillParked makes the parked stream refuse every message above one byte, or lifts that limit. A limit on the stream's
// length would make the server delete what is there.
func (j jetStreamSandbox) fillParked(ctx context.Context, full bool) error {
	return j.withConn(ctx, func(ctx context.Context, js natsjs.JetStream) error {
		s, err := js.Stream(ctx, j.stream("parked"))
		if err != nil {
			return err
		}
		conf := s.CachedInfo().Config
		conf.MaxMsgSize = -1 // no limit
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
