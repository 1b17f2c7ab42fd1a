//go:build servers

package serve

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/netfault"
	"github.com/holdfast-mq/holdfast/internal/rules/storememo"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

const allClear = "Every message is accounted for"

// payments is a site whose queue "pay" has dead letters and no consumer.
type payments struct {
	*site
	shop virtualHost
	sent []string // the bodies that the broker has confirmed
}

func newPayments(t *testing.T, storeURL string) *payments {
	s := &payments{shop: newVirtualHost(t), site: &site{host: host{t: t, dir: t.TempDir(), env: []string{"HOLDFAST_CONFIG=serve.yaml"}}}}
	must(t, s.shop.Confirm(false))
	s.shop.declare("pay.dlq", nil)
	s.shop.declare("pay", amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "pay.dlq"})
	s.useStore(storeURL)
	return s
}

func (s *payments) useStore(url string) {
	s.at = app.StoreConfig{URL: url}
	config := fmt.Sprintf("store: {url: %q}\nbrokers:\n%s", url, s.entry("shop", s.shop.url, "dead_letters: [pay.dlq]"))
	must(s.t, os.WriteFile(filepath.Join(s.dir, "serve.yaml"), []byte(config), 0o600))
}

// connect gives the test new connections to the store.
func (s *payments) connect() (disconnect func()) {
	db, err := app.OpenStore(s.t.Context(), s.at)
	must(s.t, err)
	disconnect = sync.OnceFunc(db.Close)
	s.t.Cleanup(disconnect)
	s.store = failures.New(db)
	return disconnect
}

func (s *payments) publish(queue string) error {
	id := fmt.Sprint("payment-", len(s.sent))
	confirm, err := s.shop.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{MessageId: id, Body: []byte(id)})
	if err != nil || !confirm.Wait() {
		return errors.Join(err, errors.New(id+" is not confirmed"))
	}
	s.sent = append(s.sent, id)
	return nil
}

// fail rejects n payments, and waits until the store has them.
func (s *payments) fail(n int) {
	for range n {
		must(s.t, s.publish("pay"))
		delivery, _, err := s.shop.Get("pay", false)
		must(s.t, err)
		must(s.t, delivery.Reject(false))
	}
	testenv.Eventually(s.t, patience, "the failures are stored", func() bool {
		status, err := s.store.Status(s.t.Context())
		return err == nil && status.Books.Arrived-status.Books.Unread == int64(len(s.sent))
	})
}

func (s *payments) depth(queue string) int {
	q, err := s.shop.QueueDeclarePassive(queue, true, false, false, false, nil)
	must(s.t, err)
	return q.Messages
}

func (s *payments) addToken() {
	must(s.t, s.store.Memos.Set(s.t.Context(), failures.Memo{Kind: storememo.PersonalToken, Key: "laptop", Value: "{}", Until: time.Now().Add(time.Hour)}))
}

func (s *payments) hasToken() bool {
	tokens, err := s.store.Memos.List(s.t.Context(), storememo.PersonalToken)
	must(s.t, err)
	return len(tokens) > 0
}

func (s *payments) newPlan(r failures.Request) {
	_, err := s.store.Plans.New(s.t.Context(), r, anna)
	must(s.t, err)
}

func (s *payments) plan() *failures.Plan {
	p, err := s.store.Plans.Get(s.t.Context(), 1)
	must(s.t, err)
	return &p
}

// databasePair is a PostgreSQL behind one address, which leads to the primary.
type databasePair struct {
	t       *testing.T
	url     string
	primary atomic.Pointer[testenv.PostgresNode]
	standby *testenv.PostgresNode
	stream  *netfault.Proxy // between the two
}

func newDatabasePair(t *testing.T) *databasePair {
	c := &databasePair{t: t}
	c.primary.Store(testenv.StartPostgresNode(t))
	entry, err := netfault.Start(func(ctx context.Context) (net.Conn, error) { return netfault.TCP(c.primary.Load().Address)(ctx) })
	must(t, err)
	t.Cleanup(entry.Close)
	c.url = "postgres://app@" + entry.Addr() + "/ops?sslmode=disable"
	return c
}

func (c *databasePair) sql(statement string) string { return c.primary.Load().SQL(statement) }

// addStandby starts one that is 0.3 s behind.
func (c *databasePair) addStandby(slot string) {
	primary, link := c.primary.Load(), netfault.NewLink(0)
	var err error
	c.stream, err = netfault.Start(func(ctx context.Context) (net.Conn, error) { return link.Dial(ctx, "tcp", primary.Address) })
	must(c.t, err)
	c.t.Cleanup(c.stream.Close)
	c.standby = primary.StartStandby(c.stream.Addr(), slot)
	link.SetRoundTrip(600 * time.Millisecond)
}

func (c *databasePair) promote() {
	c.standby.Promote()
	c.primary.Store(c.standby)
}

func (c *databasePair) switchOver() {
	c.primary.Load().Stop()
	c.promote()
}

// failOver loses what is on its way to the standby, and returns how many stored messages those are.
func (c *databasePair) failOver() (vanished int) {
	c.stream.CutFor(time.Hour)
	had := c.count(c.primary.Load())
	c.primary.Load().Crash()
	c.standby.Promote()
	vanished = had - c.count(c.standby)
	c.primary.Store(c.standby)
	return vanished
}

func (c *databasePair) count(on *testenv.PostgresNode) int {
	n, err := strconv.Atoi(on.SQL("SELECT count(*) FROM holdfast.failure_messages"))
	must(c.t, err)
	return n
}

func (c *databasePair) awaitMoreMessages() {
	before := c.count(c.primary.Load())
	testenv.Eventually(c.t, patience, "more messages are stored", func() bool { return c.count(c.primary.Load()) > before })
}

func (c *databasePair) bodies() []string {
	return strings.Fields(c.sql("SELECT convert_from(body, 'UTF8') FROM holdfast.failure_messages"))
}
