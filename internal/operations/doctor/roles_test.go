package doctor

import (
	"testing"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
)

// TestRolesOfQueues has what is alike by its arguments and has another purpose.
func TestRolesOfQueues(t *testing.T) {
	f := healthyFacts()
	s := f.RabbitMQ
	work := dlx(s, nil)
	work.Consumers, work.Totals.Delivered = 0, 7 // its service is down
	dlq(s)
	waiting := management.Arguments{"x-message-ttl": 60000.0, "x-dead-letter-exchange": "shop"}
	queue(s, "delay:1m", waiting)
	queue(s, "unread", management.Arguments{"x-message-ttl": 60000.0, "x-dead-letter-exchange": "dlx", "x-dead-letter-routing-key": "dead"})
	queue(s, "later", management.Arguments{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "orders"})
	queue(s, "a1b2-reply", management.Arguments{"x-expires": 60000.0})
	queue(s, "thumbnails.v2", management.Arguments{"x-expires": 300000.0})
	queue(s, "submit-order_error", nil).Totals.Delivered = 1 // somebody has looked
	named(s, "work.dlq").Totals.Delivered = 3
	queue(s, "ship_failed", nil).Consumers = 1 // a service reads these events
	queue(s, "cars.parked", nil)
	queue(s, "legal.hold", nil)
	queue(s, "php", nil).Totals = management.QueueTotals{Fetched: 9, Acked: 8, Delivered: 20} // and somebody has looked, here and there
	named(s, "delay:1m").Totals.Delivered = 5
	queue(s, "amqp-get", nil).Totals = management.QueueTotals{Fetched: 9, Grabbed: 9}
	queue(s, "scheduler_fanout_0c1d4a7be0f94f6c9a3d5e2b7c8f1a60", management.Arguments{"x-expires": 60000.0}) // OpenStack
	bind(s, "shop", "scheduler_fanout_0c1d4a7be0f94f6c9a3d5e2b7c8f1a60", "x")
	queue(s, "mail_error", management.Arguments{"x-expires": 604800000.0})
	queue(s, "buried", management.Arguments{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "grave"})
	queue(s, "grave", management.Arguments{"x-expires": 604800000.0})
	queue(s, "expires", management.Arguments{"x-expires": 60000.0})
	bind(s, "shop", "expires", "x")
	queue(s, "mqtt-subscription-lamp-1qos1", management.Arguments{"x-expires": 60000.0})
	bind(s, "amq.topic", "mqtt-subscription-lamp-1qos1", "lamps.1")
	queue(s, "payment.failed", nil).Type = "stream"
	queue(s, "last-prices", management.Arguments{"x-max-length": 100.0}).Totals.Delivered = 5
	exchange(s, "events", "topic", management.Arguments{"alternate-exchange": "rest"})
	exchange(s, "rest", "fanout", nil)
	queue(s, "leftovers", nil)
	bind(s, "rest", "leftovers", "")
	queue(s, "idle", management.Arguments{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "graveyard"}) // its service is down since the broker started
	looked := queue(s, "graveyard", nil)
	looked.Consumers, looked.Passing = 1, 1 // somebody looks just now
	looked.Totals = management.QueueTotals{Delivered: 30, Redelivered: 20, Acked: 4}
	queue(s, "soon", management.Arguments{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "mails"})
	queue(s, "mails", nil).Totals = management.QueueTotals{Delivered: 30, Redelivered: 1, Acked: 30} // its service is down, too
	for name, want := range map[string]Role{
		"orders": RoleSource, "orders.parked": RoleParked, "orders.hold": RoleHold, "holdfast.unrouted": RoleStrays, "holdfast.retry.1000.orders": RoleRung,
		"work": RoleSource, "work.dlq": RoleDead, "delay:1m": RoleWaiting, "unread": RoleSource, "later": RoleWaiting, "a1b2-reply": RoleReply,
		"submit-order_error": RoleDead, "ship_failed": RoleSource, "cars.parked": RoleDead, "idle": RoleSource, "graveyard": RoleDead, "soon": RoleWaiting, "mails": RoleSource, "legal.hold": RoleSource,
		"mail_error": RoleDead, "grave": RoleDead, "thumbnails.v2": RoleSource,
		"scheduler_fanout_0c1d4a7be0f94f6c9a3d5e2b7c8f1a60": RoleReply, "expires": RoleSource, "amqp-get": RoleFetched,
		"php": RoleFetched, "last-prices": RoleLatest, "mqtt-subscription-lamp-1qos1": RoleReply, "payment.failed": RoleSource, "leftovers": RoleDead,
	} {
		if got := f.RoleOf(named(s, name)); got != want {
			t.Errorf("%s is %q, not %q", name, got, want)
		}
	}
}
