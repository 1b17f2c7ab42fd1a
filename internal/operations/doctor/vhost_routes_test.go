package doctor

import (
	"testing"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
)

func TestSharedDelayQueue_makes_no_queue_dead(t *testing.T) {
	for _, back := range []string{"", "jobs"} {
		f := healthyFacts()
		s := f.RabbitMQ
		exchange(s, "waitx", "fanout", nil)
		exchange(s, "jobs", "direct", nil)
		queue(s, "wait", management.Arguments{"x-message-ttl": 200.0, "x-dead-letter-exchange": back})
		queue(s, "idle", nil)
		queue(s, "mail.dlq", nil)
		bind(s, "waitx", "wait", "")
		roles := map[string]Role{"wait": RoleWaiting, "idle": RoleSource, "mail.dlq": RoleDead}
		bind(s, "", "wait", "wait")
		bind(s, back, "idle", "idle")
		bind(s, back, "mail.dlq", "mail.dlq")
		for name, want := range roles {
			if got := f.RoleOf(named(s, name)); got != want {
				t.Errorf("through %q: %s is %q, not %q", back, name, got, want)
			}
		}
		v := f.vhost(named(s, "wait").VHost)
		if cycles, from := findCycles(f, v), v.sourcesOfDeadLetters("mail.dlq"); len(cycles)+len(from) > 0 {
			t.Errorf("through %q: %d cycles, dead letters from %v", back, len(cycles), from)
		}
	}
}

func TestLiveOrDead_believes_the_route_before_the_name(t *testing.T) {
	for to, live := range map[string]bool{"sms": true, "orders": true, "archive": false, "parking-lot": false} {
		f := healthyFacts()
		s := f.RabbitMQ
		queue(s, "sms", management.Arguments{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "sms.dlq"})
		queue(s, "archive", nil)
		queue(s, "parking-lot", nil)
		q := queue(s, "sms.dlq", management.Arguments{"x-message-ttl": 600000.0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": to})
		if why, dead := f.LiveOrDead(q.VHost, q.Name); (why != "") != live || dead == live {
			t.Errorf("expires to %s: %q, dead: %v", to, why, dead)
		}
	}
}

func TestRoles_a_failure_path_outranks_a_name(t *testing.T) {
	for name, want := range map[string]Role{"payment.failed.queue": RoleSource, "stock.rejected": RoleSource, "orders_error": RoleDead, "mail.dlq": RoleDead} {
		f := healthyFacts()
		queue(f.RabbitMQ, "saga.dlq", nil)
		q := queue(f.RabbitMQ, name, management.Arguments{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "saga.dlq"})
		why, dead := f.LiveOrDead(q.VHost, name)
		if got := f.RoleOf(q); got != want || dead != (want == RoleDead) || dead != (why == "") {
			t.Errorf("%s is %q (%q, dead: %v), want %q", name, got, why, dead, want)
		}
	}
}
