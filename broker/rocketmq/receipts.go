package rocketmq

// A receipt ([broker.News]) is a consumer's report on what became of a replayed message. Consumers send receipts to a
// receipt queue, or "box", which is a topic on one broker. The failure store collects them there.

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// Collect creates a receipt queue if it is missing, and passes its receipts to keep. It implements [broker.Collector].
func (b *Broker) Collect(ctx context.Context, box string, most broker.Batch, keep func(context.Context, []broker.News) error) error {
	if err := broker.CheckReceiptQueue(box); err != nil {
		return err
	}
	topic := b.names.receiptQueue(box)
	_, err := b.cluster.route(ctx, topic)
	if errors.Is(err, broker.ErrMissing) {
		err = b.cluster.makeTopic(ctx, topic)
	}
	if err != nil {
		return err
	}
	return sift.Collect(ctx, &drainReader{broker: b, topic: topic}, most, keep)
}

// masterAddressPattern finds the masters' addresses in a name server's list of brokers. That list is not
// JSON: the numbers of the brokers have no quotes.
var masterAddressPattern = regexp.MustCompile(`[{,]"?` + masterID + `"?:"([^"]+)"`)

// makeTopic makes a topic on the first broker that answers, and waits until others can find it.
func (c *cluster) makeTopic(ctx context.Context, topic string) error {
	list, err := c.queryNameServers(ctx, "list the brokers", command{code: reqClusterInfo})
	if err != nil {
		return err
	}
	err = fmt.Errorf("rocketmq: no broker has a master now: %w", broker.ErrUnreachable)
	for _, found := range masterAddressPattern.FindAllStringSubmatch(string(list), -1) {
		addr := found[1]
		at := &brokerNode{name: addr}
		if at.conn, err = c.connect(ctx, addr); err != nil {
			continue
		}
		if err := at.ensureTopic(ctx, topic); err != nil {
			return err
		}
		return c.awaitRoute(ctx, topic)
	}
	return err
}

// awaitRoute waits until the name servers know a new topic.
func (c *cluster) awaitRoute(ctx context.Context, topic string) error {
	ctx, cancel := context.WithTimeout(ctx, c.conf.CallTimeout)
	defer cancel()
	for {
		if _, err := c.route(ctx, topic); !errors.Is(err, broker.ErrMissing) {
			return err
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			return classify("wait until the name servers know topic "+topic, ctx.Err())
		}
	}
}

// SendReceipts implements [lease.Transport]. It sends nothing unless a name server knows the receipt queue, because a
// broker may create a missing topic for any message that names it.
func (t *transport) SendReceipts(ctx context.Context, box string, bodies [][]byte) {
	topic := t.broker.names.receiptQueue(box)
	at, err := t.broker.nodeFor(ctx, anyBroker, topic)
	if err != nil {
		return
	}
	var all sync.WaitGroup
	for _, body := range bodies {
		all.Go(func() { _ = at.conn.publish(ctx, outgoing{body: body, born: time.Now().UnixMilli()}, topic, 0) }) // best effort
	}
	all.Wait()
}
