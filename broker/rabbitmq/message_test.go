package rabbitmq

import (
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
)

// Failure headers are trusted only if the message came by a route that producers cannot use.
func TestVerifyCapture(t *testing.T) {
	t.Parallel()
	first := broker.Origin{Exchange: "shop", Key: "orders.new", Queue: "orders"}
	for exchange, trusted := range map[string]bool{
		"holdfast": true, "holdfast.return": true, "holdfast.unrouted": true, "holdfast.retry.1000": true, "holdfast.replay.orders": true,
		"": false, "shop": false, "holdfastly": false, "holdfas": false, "my.holdfast.return": false,
		"holdfast.return-keyed.orders": true, "my.holdfast.return-keyed.orders": false,
		// An application may have names of its own under the namespace.
		"holdfast.orders": false, "holdfast.": false, "holdfast.return.orders": false, "holdfast.retry": false, "holdfast.retry.": false,
		"holdfast.retry.soon": false, "holdfast.retry.1000.orders": false, "holdfast.replay": false, "holdfast.replay.bills": false,
	} {
		table := amqp.Table{}
		(&broker.Capture{ID: "id", Attempt: 4, Lap: 2, Crashes: 3, Error: "no", Failures: 3, Origin: first}).Each(func(name string, v any) { table[name] = v })
		l := &rawMessage{}
		l.read(&amqp.Delivery{Headers: table, Exchange: exchange, RoutingKey: "key"}, "orders")
		l.readCapture("orders")
		l.verifyCapture(namesOf("holdfast"), "orders")
		c, origin, attempt, lap, crashes := l.capture, first, 4, 2, 3
		if !trusted {
			origin, attempt, lap, crashes = broker.Origin{Exchange: exchange, Key: "key", Queue: "orders"}, 1, 0, 0
		}
		if c.Origin != origin || l.msg.Origin != origin || c.Attempt != attempt || l.msg.Attempt != attempt ||
			c.Lap != lap || l.msg.Lap != lap || c.Crashes != crashes {
			t.Errorf("from %q: %+v, %+v", exchange, c, l.msg)
		}
		if other := strings.HasPrefix(exchange, "my.holdfast.return"); (l.captureErr != nil) != other {
			t.Errorf("from %q: %v", exchange, l.captureErr)
		}
		if c.ID != "id" || c.Error != "no" || c.Failures != 3 {
			t.Errorf("from %q its history is gone: %+v", exchange, c)
		}
	}
}
