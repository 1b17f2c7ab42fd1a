package doctor

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
)

func stickDeliveries(f *Facts) {
	for _, s := range []*management.Snapshot{f.RabbitMQ, f.Before} {
		s.Overview.Version = "3.10.8"
		named(s, "orders").Unacked, named(s, "orders").Messages = 33, 35
		named(s, "orders.hold").Arguments, named(s, "orders.parked").Arguments = nil, nil
	}
}

func TestStuckDeliveriesNeedProof(t *testing.T) {
	for name, change := range map[string]func(*Facts){
		"a channel has them":  func(f *Facts) { f.RabbitMQ.Channels[1].Unacked = 32 },
		"within the prefetch": func(f *Facts) { f.RabbitMQ.Consumers[0].Prefetch = 50 },
		"no prefetch":         func(f *Facts) { f.RabbitMQ.Consumers[0].Prefetch = 0 },
		"seen once":           func(f *Facts) { named(f.Before, "orders").Unacked = 1 },
		"a weak user":         func(f *Facts) { f.RabbitMQ.Nodes = nil },
	} {
		f := healthyFacts()
		stickDeliveries(f)
		change(f)
		if found := checkOf("HF049").run(f); len(found) > 0 {
			t.Errorf("%s: %+v", name, found)
		}
	}
}

func TestStuckDeliveriesAreFoundUntilRabbitMQReturnsThemItself(t *testing.T) {
	for name, c := range map[string]struct {
		version string
		change  func(*management.Snapshot)
		want    int
	}{
		"3.13":                 {"3.13.7", func(*management.Snapshot) {}, 1},
		"4.2":                  {"4.2.5", func(*management.Snapshot) {}, 1},
		"4.3":                  {"4.3.6", func(*management.Snapshot) {}, 0},
		"an AMQP 1.0 consumer": {"4.2.5", func(s *management.Snapshot) { s.Consumers[0].Channel = "" }, 0},
		"an unlisted consumer": {"4.2.5", func(s *management.Snapshot) {
			named(s, "orders").Consumers = 2
			s.Connections = append(s.Connections, management.Connection{Name: "c3", VHost: "/"})
		}, 0},
	} {
		f := healthyFacts()
		stickDeliveries(f)
		for _, s := range []*management.Snapshot{f.RabbitMQ, f.Before} {
			s.Overview.Version = c.version
			c.change(s)
		}
		if found := checkOf("HF049").run(f); len(found) != c.want {
			t.Errorf("%s: %+v", name, found)
		}
	}
}

func TestADeadLetterQueueMayLeadToItself(t *testing.T) {
	f := healthyFacts()
	dlx(f.RabbitMQ, nil)
	exchange(f.RabbitMQ, "dlx", "fanout", nil)
	bind(f.RabbitMQ, "dlx", "graveyard", "")
	q := queue(f.RabbitMQ, "graveyard", nil)
	q.Effective = management.Arguments{"dead-letter-exchange": "dlx"}
	if role := f.RoleOf(q); role != RoleDead {
		t.Errorf("it is %q", role)
	}
}

func TestAStreamOfFailuresIsNamed(t *testing.T) {
	f := healthyFacts()
	queue(f.RabbitMQ, "error_stream", nil).Type = "stream"
	queue(f.RabbitMQ, "audit_stream", nil).Type = "stream"
	if blind := Examine(f).Blind; len(blind) != 1 || !strings.Contains(blind[0], "error_stream") {
		t.Errorf("%q", blind)
	}
}

func TestAnInboxIsComparedOnlyWithItsOwnQueues(t *testing.T) {
	for consumer, want := range map[string]int{"mail": 0, "order": 0, "orders": 1, "billing": 1} {
		f := healthyFacts()
		addParked(f)
		named(f.RabbitMQ, "orders.parked").HeadAt = now.Add(-1000 * time.Hour)
		f.Service, f.Store.Inboxes[0].Consumer = nil, consumer
		if r := Run(f, []Check{checkOf("HF110")}); len(r.Findings) != want || len(r.Blind) != 1-want {
			t.Errorf("%s: %+v, %q", consumer, r.Findings, r.Blind)
		}
	}
}

func TestOnePolicyIsOneFinding(t *testing.T) {
	f := healthyFacts()
	for i := range f.RabbitMQ.Queues {
		f.RabbitMQ.Queues[i].Policy, f.RabbitMQ.Queues[i].Effective = "all", management.Arguments{"message-ttl": 20000.0}
	}
	if found := checkOf("HF028").run(f); len(found) != 1 || found[0].Subject != `policy "all"` || found[0].Severity != Error {
		t.Errorf("%+v", found)
	}
}

func TestNoErrorForUnknownConsumersOrARetryLoop(t *testing.T) {
	for _, statsOff := range []bool{true, false} {
		f := healthyFacts()
		f.RabbitMQ.Overview.StatsOff = statsOff
		queue(f.RabbitMQ, "b", management.Arguments{"x-message-ttl": 9.0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "a"})
		q := queue(f.RabbitMQ, "a", management.Arguments{"x-message-ttl": 9.0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "b"})
		if q.Consumers = 1; statsOff {
			q.Consumers, named(f.RabbitMQ, "orders").Consumers, f.Before = 0, 0, nil
		}
		if found := Examine(f).Findings; slices.ContainsFunc(found, func(x Finding) bool { return x.Severity == Error }) {
			t.Errorf("%+v", found)
		}
	}
}

func TestASiteWideLimitIsFoundBeforeAnyServiceRuns(t *testing.T) {
	f := healthyFacts()
	for _, name := range []string{"work", "work.dlq"} {
		q := queue(f.RabbitMQ, name, nil)
		q.Policy, q.Effective = "all", management.Arguments{"message-ttl": 20000.0, "max-length": 1000.0}
	}
	if found := checkOf("HF028").run(f); len(found) != 1 {
		t.Errorf("%+v", found)
	}
}
