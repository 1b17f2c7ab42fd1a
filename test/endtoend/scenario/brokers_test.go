//go:build servers

package scenario

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/netip"
	"net/url"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/jetstream"
	"github.com/holdfast-mq/holdfast/broker/kafka"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq"
	"github.com/holdfast-mq/holdfast/internal/base/netfault"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/test/support/natsserver"
)

type driver interface {
	broker.Broker
	broker.Declarer
	broker.Publisher
	broker.Sifter
}

// brokerKind is all that differs between brokers.
type brokerKind struct {
	open func(ctx context.Context, url string) (driver, error)

	// create makes the run's queue, and fills in its config and its driver.
	create func(*run)

	// rewrite, if set, keeps a client on the proxy that it has connected to.
	rewrite func(server net.Conn, proxy string) net.Conn
}

var (
	rabbitMQ = brokerKind{create: createOnRabbitMQ, open: func(ctx context.Context, url string) (driver, error) {
		return rabbitmq.Open(ctx, rabbitmq.Config{URL: url})
	}}
	jetStream = brokerKind{create: createOnJetStream, open: func(ctx context.Context, url string) (driver, error) {
		return jetstream.Open(ctx, jetstream.Config{URL: url})
	}}
	apacheKafka = brokerKind{create: createOnKafka, rewrite: advertiseProxy, open: func(ctx context.Context, url string) (driver, error) {
		return kafka.Open(ctx, kafka.Config{URL: url})
	}}
)

func (r *run) routingKey() string { return r.name + ".booked" }

func (r *run) destinations() []string {
	all := []string{r.name}
	for i := range r.moreTopics {
		all = append(all, fmt.Sprint(r.name, "-", i))
	}
	return all
}

func (r *run) destinationOf(e event) string { return r.destinations()[e.Account%(r.moreTopics+1)] }

// declare opens the driver, and creates whatever is missing of the queue.
func (r *run) declare(brokerURL, queue string) {
	r.config.BrokerURL = brokerURL
	r.config.Queue = queue
	var err error
	r.driver, err = r.broker.open(r.t.Context(), brokerURL)
	must(r.t, err)
	r.t.Cleanup(func() { _ = r.driver.Close() })
	must(r.t, r.driver.Declare(r.t.Context(), queue, broker.Declaration{
		Bindings: []broker.Binding{{Exchange: r.name, Key: r.name + ".#"}}, Ordered: r.strict && r.existingQueue == "",
	}))
}

func createOnRabbitMQ(r *run) {
	name := "rabbitmq4"
	if r.limitsHold {
		name = "rabbitmq4.2" // it counts each return
	}
	server := testenv.Need(r.t, name)
	r.config.ManagementURL = server.ManagementURL
	vhost := server.VHost(r.t)
	if r.limitsHold {
		policy := map[string]any{"pattern": `\.hold$`, "apply-to": "queues", "definition": map[string]any{"delivery-limit": 0}}
		server.ManagementPut(r.t, "/api/policies/"+path.Base(vhost)+"/limit", policy)
	}
	r.createInVirtualHost(vhost)
}

func (r *run) createInVirtualHost(vhost string) {
	if r.existingQueue != "" {
		conn, err := amqp.Dial(vhost)
		must(r.t, err)
		defer conn.Close()
		ch, err := conn.Channel()
		must(r.t, err)
		_, err = ch.QueueDeclare(consumerName, true, false, false, false, amqp.Table{"x-queue-type": r.existingQueue})
		must(r.t, err)
	}
	r.declare(vhost+r.urlQuery, consumerName)
}

func createOnJetStream(r *run) {
	r.declare(natsserver.Start(r.t).URL(), r.name+"/"+consumerName)
	conn, err := nats.Connect(r.config.BrokerURL, nats.Timeout(*patience))
	must(r.t, err)
	defer conn.Close()
	js, err := conn.JetStream(nats.MaxWait(*patience))
	must(r.t, err)
	info, err := js.ConsumerInfo(r.name, consumerName)
	must(r.t, err)
	info.Config.AckWait = 10 * time.Second // the cost of each crash; with less, deliveries lapse on a busy machine
	_, err = js.UpdateConsumer(r.name, &info.Config)
	must(r.t, err)
}

func createOnKafka(r *run) {
	server := testenv.NeedKafka(r.t, "kafka4")
	client, err := kgo.NewClient(kgo.SeedBrokers(server.Address))
	must(r.t, err)
	admin := kadm.NewClient(client)
	r.t.Cleanup(admin.Close)
	created, err := admin.CreateTopics(r.t.Context(), 4, 1, nil, r.destinations()...)
	must(r.t, cmp.Or(err, created.Error()))
	testenv.Eventually(r.t, *patience, "the topics have their leaders", func() bool {
		ends, err := admin.ListEndOffsets(r.t.Context(), r.destinations()...)
		return err == nil && ends.Error() == nil
	})
	r.declare(server.URL+r.urlQuery, strings.Join(r.destinations(), ",")+"/"+r.name)
	own := strings.TrimSuffix(r.driver.HoldPlace(r.config.Queue), "hold")
	r.t.Cleanup(func() {
		_, err := admin.DeleteTopics(context.Background(), append(r.destinations(), own+"retry", own+"hold", own+"parked")...)
		must(r.t, err)
	})
}

// startProxy returns a proxy for the server at a URL, and the URL that leads through it. rewrite may be nil.
func startProxy(t *testing.T, serverURL string, rewrite func(net.Conn, string) net.Conn) (*netfault.Proxy, string) {
	t.Helper()
	u, err := url.Parse(serverURL)
	must(t, err)
	dial := netfault.TCP(u.Host)
	listening := make(chan struct{})
	defer close(listening)
	proxy, err := netfault.Start(func(ctx context.Context) (net.Conn, error) {
		<-listening
		conn, err := dial(ctx)
		if err != nil || rewrite == nil {
			return conn, err
		}
		return rewrite(conn, u.Host), nil
	})
	must(t, err)
	t.Cleanup(proxy.Close)
	u.Host = proxy.Addr()
	return proxy, u.String()
}

// kafkaConn replaces the node's address in Kafka's responses. Unlike a Go program, the sidecar cannot be given a dialer.
type kafkaConn struct {
	net.Conn
	node, proxy []byte
	unread      bytes.Reader
}

func advertiseProxy(server net.Conn, proxy string) net.Conn {
	encode := func(address string) []byte {
		a := netip.MustParseAddrPort(address)
		return binary.BigEndian.AppendUint32([]byte(a.Addr().String()), uint32(a.Port()))
	}
	return &kafkaConn{Conn: server, node: encode(server.RemoteAddr().String()), proxy: encode(proxy)}
}

func (c *kafkaConn) Read(b []byte) (int, error) {
	if c.unread.Len() == 0 {
		var response bytes.Buffer
		if _, err := io.CopyN(&response, c.Conn, 4); err != nil {
			return 0, err
		}
		if _, err := io.CopyN(&response, c.Conn, int64(binary.BigEndian.Uint32(response.Bytes()))); err != nil {
			return 0, err
		}
		c.unread.Reset(bytes.ReplaceAll(response.Bytes(), c.node, c.proxy))
	}
	return c.unread.Read(b)
}
