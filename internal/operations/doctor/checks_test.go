package doctor

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/topology"
)

// checkOf is the check with that id.
func checkOf(id string) Check {
	all := Checks()
	return all[slices.IndexFunc(all, func(c Check) bool { return c.ID == id })]
}

var now = time.Date(2026, 11, 30, 3, 0, 0, 0, time.UTC)

// healthyFacts is a system in which nothing is wrong: a source with a Holdfast consumer
// that has been through retries, holds and parks, a relay, an inbox, manifests
// that agree.
func healthyFacts() *Facts {
	s := &management.Snapshot{
		TakenAt: now, AskedAt: now, ServerTime: now.Truncate(time.Second),
		Overview: management.Overview{Product: "RabbitMQ", Version: "4.3.6", RatesMode: "basic"},
		Nodes: []management.Node{
			{Name: "rabbit@a", Running: true, MemoryUsed: 100 << 20, MemoryLimit: 1 << 30, DiskFree: 50 << 30, DiskLimit: 50 << 20},
			{Name: "rabbit@b", Running: true, MemoryUsed: 100 << 20, MemoryLimit: 1 << 30, DiskFree: 50 << 30, DiskLimit: 50 << 20},
			{Name: "rabbit@c", Running: true, MemoryUsed: 100 << 20, MemoryLimit: 1 << 30, DiskFree: 50 << 30, DiskLimit: 50 << 20},
		},
		Permissions: []management.Permission{{User: "billing", VHost: "/", Configure: ".*", Write: ".*", Read: ".*"}},
		Connections: []management.Connection{
			{Name: "c1", ClientName: "billing consume", VHost: "/", User: "billing", State: "running", Since: now.Add(-time.Minute)},
			{Name: "c2", ClientName: "billing publish", VHost: "/", User: "billing", State: "running"},
		},
		Channels: []management.Channel{
			{Name: "c1 (1)", Connection: "c1", VHost: "/", User: "billing", Prefetch: 10, Consumers: 1, Unacked: 1, Delivered: 100, Acked: 99},
			{Name: "c2 (1)", Connection: "c2", VHost: "/", User: "billing", Confirm: true, Published: 1},
		},
		Consumers: []management.Consumer{{VHost: "/", Queue: "orders", Tag: "t", Channel: "c1 (1)", Prefetch: 10, Ack: true, Active: true}},
	}
	for _, name := range []string{"", "amq.topic"} {
		s.Exchanges = append(s.Exchanges, management.Exchange{VHost: "/", Name: name, Type: "direct", Durable: true})
	}
	exchange(s, "shop", "topic", nil).In = 10
	last(s.Exchanges).Out = 10
	exchange(s, "holdfast", "direct", nil)
	exchange(s, "holdfast.return", "direct", management.Arguments{"alternate-exchange": "holdfast.unrouted"})
	exchange(s, "holdfast.unrouted", "fanout", nil)
	q := queue(s, "orders", nil)
	q.Consumers, q.Ready, q.Unacked, q.Messages, q.Totals = 1, 2, 1, 3, management.QueueTotals{Published: 102, Delivered: 100, Acked: 99}
	queue(s, "orders.hold", management.Arguments{"x-delivery-limit": -1.0})
	queue(s, "orders.parked", management.Arguments{"x-delivery-limit": -1.0})
	queue(s, "holdfast.unrouted", nil)
	queue(s, "holdfast.retry.1000.orders", management.Arguments{
		"x-message-ttl": 1000.0, "x-dead-letter-exchange": "holdfast.return", "x-dead-letter-routing-key": "orders",
		"x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish",
	})
	bind(s, "shop", "orders", "order.#")
	bind(s, "holdfast.return", "orders", "orders")
	bind(s, "holdfast", "orders.hold", "orders.hold")
	bind(s, "holdfast", "orders.parked", "orders.parked")
	bind(s, "holdfast.unrouted", "holdfast.unrouted", "holdfast.unrouted")
	bind(s, "holdfast", "holdfast.retry.1000.orders", "holdfast.retry.1000.orders")
	before := *s
	before.TakenAt = now.Add(-10 * time.Second)
	before.Queues = slices.Clone(s.Queues)
	named(&before, "orders").Totals = management.QueueTotals{Published: 92, Delivered: 90, Acked: 89}
	before.Channels = slices.Clone(s.Channels)
	before.Channels[0].Delivered, before.Channels[0].Acked = 90, 89
	before.Exchanges = slices.Clone(s.Exchanges)
	return &Facts{
		Now: now, RabbitMQ: s, Before: &before,
		Store: &StoreFacts{
			Name: "db", Known: true,
			Outbox: store.Status{
				Groups:   []store.Group{{State: store.Published, Destination: "shop", Count: 100, Oldest: time.Hour}, {State: store.Pending, Destination: "shop", Count: 1, Oldest: time.Second}},
				Standing: store.Standing{Relays: []store.Relay{{ID: "r1", Name: "r1", SeenAt: now}, {ID: "r2", Name: "r2", SeenAt: now}}},
			},
			Inboxes: []store.InboxStatus{{Consumer: "billing", Count: 10, Oldest: 7 * 24 * time.Hour}},
			Asides:  []store.AsideGroup{{Consumer: "billing", Reason: "gap", Count: 1, Oldest: time.Minute, Newest: time.Minute}},
		},
		Service: &ServiceFacts{User: "billing", VHost: "/", Queues: []string{"orders"}, Rungs: []time.Duration{time.Second}},
		Manifests: []topology.Manifest{
			{
				Version: 1, Service: "shop", Declares: topology.Topology{Exchanges: []topology.Exchange{{Name: "shop", Type: "topic", Durable: true}}},
				Publishes: []topology.Publication{{Exchange: "shop", Key: "order.placed"}},
			},
			{Version: 1, Service: "billing", Owner: "billing team", Declares: topology.Topology{
				Exchanges: []topology.Exchange{{Name: "shop", Type: "topic", Durable: true}},
				Queues:    []topology.Queue{{Name: "orders", Type: "quorum", Durable: true}},
				Bindings:  []topology.Binding{{Source: "shop", Destination: "orders", Key: "order.#"}},
			}, Consumes: []topology.Consumption{{Queue: "orders"}}},
		},
	}
}

func exchange(s *management.Snapshot, name, kind string, args management.Arguments) *management.Exchange {
	s.Exchanges = append(s.Exchanges, management.Exchange{VHost: "/", Name: name, Type: kind, Durable: true, Arguments: args})
	return last(s.Exchanges)
}

func queue(s *management.Snapshot, name string, args management.Arguments) *management.Queue {
	q := management.Queue{
		VHost: "/", Name: name, Type: "quorum", Durable: true, Arguments: args, State: "running", Node: "rabbit@a", DeliveryLimit: 20,
		Members: []string{"rabbit@a", "rabbit@b", "rabbit@c"}, Online: []string{"rabbit@a", "rabbit@b", "rabbit@c"},
	}
	if n, ok := args.Number("x-delivery-limit"); ok {
		q.DeliveryLimit = n
	}
	s.Queues = append(s.Queues, q)
	return last(s.Queues)
}

func bind(s *management.Snapshot, source, queue, key string) {
	s.Bindings = append(s.Bindings, management.Binding{VHost: "/", Source: source, Destination: queue, Key: key})
}

func last[T any](list []T) *T { return &list[len(list)-1] }

func named(s *management.Snapshot, name string) *management.Queue {
	for i := range s.Queues {
		if s.Queues[i].Name == name {
			return &s.Queues[i]
		}
	}
	return nil
}

// dlx makes a foreign queue that dead-letters.
func dlx(s *management.Snapshot, args management.Arguments) *management.Queue {
	all := management.Arguments{"x-dead-letter-exchange": "dlx", "x-dead-letter-routing-key": "dead"}
	for k, v := range args {
		all[k] = v
	}
	q := queue(s, "work", all)
	q.Consumers = 1
	bind(s, "shop", "work", "order.placed")
	return q
}

func dlq(s *management.Snapshot) *management.Queue {
	exchange(s, "dlx", "direct", nil)
	bind(s, "dlx", "work.dlq", "dead")
	return queue(s, "work.dlq", management.Arguments{"x-delivery-limit": -1.0})
}

// faults are each one fault in a system that is healthy otherwise, by the check that is to find it.
var faults = map[string]func(f *Facts){
	"HF001": func(f *Facts) { dlx(f.RabbitMQ, nil) },
	"HF003": func(f *Facts) {
		dlx(f.RabbitMQ, management.Arguments{"x-dead-letter-routing-key": "other"})
		dlq(f.RabbitMQ)
	},
	"HF004": func(f *Facts) { queue(f.RabbitMQ, "work", nil).Consumers = 1 },
	"HF005": func(f *Facts) {
		q := named(f.RabbitMQ, "orders")
		q.Policy, q.Effective = "unlimited", management.Arguments{"delivery-limit": -1.0}
	},
	"HF006": func(f *Facts) {
		f.RabbitMQ.Overview.Version = "3.10.8"
		for i := range f.RabbitMQ.Queues {
			f.RabbitMQ.Queues[i].DeliveryLimit = 0
			delete(f.RabbitMQ.Queues[i].Arguments, "x-delivery-limit")
		}
		named(f.RabbitMQ, "orders").Arguments = management.Arguments{"x-delivery-limit": -1.0}
		f.Manifests[1].Declares.Queues[0].Arguments = map[string]any{"x-delivery-limit": -1.0}
	},
	"HF007": func(f *Facts) {
		dlx(f.RabbitMQ, management.Arguments{"x-dead-letter-strategy": "at-least-once"})
		dlq(f.RabbitMQ)
	},
	"HF008": func(f *Facts) {
		q := queue(f.RabbitMQ, "round", management.Arguments{"x-message-ttl": 1000.0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "round", "x-delivery-limit": -1.0})
		q.Consumers = 0
	},
	"HF009": func(f *Facts) {
		queue(f.RabbitMQ, "idle", management.Arguments{"x-expires": 60000.0, "x-delivery-limit": -1.0})
	},
	"HF010": func(f *Facts) {
		exchange(f.RabbitMQ, "bare", "topic", management.Arguments{"alternate-exchange": "gone"})
	},
	"HF011": func(f *Facts) { reject(f, 160) },
	"HF020": func(f *Facts) {
		named(f.RabbitMQ, "orders").Consumers, named(f.Before, "orders").Consumers = 0, 0
		named(f.RabbitMQ, "orders").Totals = named(f.Before, "orders").Totals
		f.RabbitMQ.Consumers = nil
	},
	"HF022": func(f *Facts) { makeStalled(f, 10) },
	"HF025": func(f *Facts) { f.RabbitMQ.Nodes[0].DiskFree = 100 << 20; addParked(f) },
	"HF037": func(f *Facts) {
		reject(f, 150)
		dlq(f.RabbitMQ)
		named(f.RabbitMQ, "orders").Effective = management.Arguments{"dead-letter-exchange": "dlx", "dead-letter-routing-key": "dead"}
	},
	"HF038": func(f *Facts) { named(f.RabbitMQ, "orders").Totals.Redelivered = 200 },
	"HF049": stickDeliveries,
	"HF039": func(f *Facts) {
		for _, s := range []*management.Snapshot{f.RabbitMQ, f.Before} {
			named(s, "orders").Consumers = 2
			s.Channels = append(s.Channels, management.Channel{Name: "c3 (1)", Connection: "c3", VHost: "/", User: "billing", Prefetch: 10, Consumers: 1, Unacked: 10})
		}
		f.RabbitMQ.Consumers = append(f.RabbitMQ.Consumers, management.Consumer{VHost: "/", Queue: "orders", Tag: "u", Channel: "c3 (1)", Prefetch: 10, Ack: true})
	},
	"HF045": func(f *Facts) {
		q := named(f.RabbitMQ, "orders")
		q.Ready, q.Messages = 999, 1000
	},
	"HF047": func(f *Facts) {
		q := named(f.RabbitMQ, "orders")
		q.Ready, q.Effective = 10, management.Arguments{"max-length": 10.0}
		named(f.Before, "orders").Ready = 10
	},
	"HF048": func(f *Facts) { f.RabbitMQ.Overview.Connections = 100 },
	"HF073": func(f *Facts) { f.RabbitMQ.Channels[1].Dropped = 7 },
	"HF026": func(f *Facts) {
		named(f.RabbitMQ, "holdfast.retry.1000.orders").DeadLetter = 50
		named(f.Before, "holdfast.retry.1000.orders").DeadLetter = 50
	},
	"HF027": func(f *Facts) { dlx(f.RabbitMQ, nil); dlq(f.RabbitMQ).Messages = 5 },
	"HF028": func(f *Facts) {
		q := named(f.RabbitMQ, "orders.parked")
		q.Policy, q.Effective = "all", management.Arguments{"message-ttl": 86400000.0}
	},
	"HF030": func(f *Facts) {
		s := f.RabbitMQ
		s.Policies = append(s.Policies, management.Policy{VHost: "/", Name: "all", Definition: management.Arguments{"federation-upstream-set": "all"}})
		for i := range s.Exchanges {
			s.Exchanges[i].Policy = "all"
		}
	},
	"HF031": func(f *Facts) {
		exchange(f.RabbitMQ, "later", "x-delayed-message", management.Arguments{"x-delayed-type": "topic"})
	},
	"HF032": func(f *Facts) {
		q := queue(f.RabbitMQ, "wait", management.Arguments{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "orders"})
		q.Messages, q.Ready = 4, 4
	},
	"HF033": func(f *Facts) {
		f.RabbitMQ.Consumers = append(f.RabbitMQ.Consumers, management.Consumer{VHost: "/", Queue: "orders", Tag: "u", Channel: "c1 (1)", Prefetch: 10})
	},
	"HF034": func(f *Facts) { named(f.RabbitMQ, "orders").Online = []string{"rabbit@a"} },
	"HF035": func(f *Facts) {
		q := named(f.RabbitMQ, "orders")
		q.Members, q.Online = q.Members[:1], q.Online[:1]
	},
	"HF040": func(f *Facts) {
		f.RabbitMQ.Nodes[0].MemoryAlarm = true
		f.RabbitMQ.Connections[1].State = "blocked"
	},
	"HF041": func(f *Facts) { f.RabbitMQ.Nodes[0].MemoryUsed = 1000 << 20 },
	"HF042": func(f *Facts) { f.RabbitMQ.Connections[1].State = "blocked" },
	"HF043": func(f *Facts) { f.RabbitMQ.Channels[1].Connection = "c1" },
	"HF044": func(f *Facts) { f.RabbitMQ.Nodes[2].Running = false },
	"HF046": func(f *Facts) { f.RabbitMQ.ServerTime = now.Add(-time.Minute) },
	"HF050": func(f *Facts) { f.RabbitMQ.Permissions[0].Configure = "^orders" },
	"HF051": func(f *Facts) {
		f.RabbitMQ.Permissions[0].Write = "^[a-z]+(?:$|[.](hold|parked|return|unrouted|retry[.]1000))"
		f.RabbitMQ.Permissions[0].Write = "^(orders|holdfast|shop|work)"
		q := queue(f.RabbitMQ, "work", management.Arguments{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "work.dlq"})
		q.Consumers = 1
		queue(f.RabbitMQ, "work.dlq", management.Arguments{"x-delivery-limit": -1.0})
	},
	"HF052": func(f *Facts) {
		f.Manifests[1].User = "bill"
		f.RabbitMQ.Permissions = append(f.RabbitMQ.Permissions, management.Permission{User: "bill", VHost: "/", Configure: "^orders$", Write: "^orders$", Read: "^(orders|shop|holdfast.*)"})
	},
	"HF055": func(f *Facts) {
		f.Manifests[1].Declares.Queues[0].Arguments = map[string]any{"x-max-length": 10.0}
	},
	"HF058": func(f *Facts) {
		f.RabbitMQ.Permissions = append(f.RabbitMQ.Permissions, management.Permission{User: "mail", VHost: "/", Read: "^(orders|holdfast|shop)", Write: "^(orders|holdfast|shop)"})
		queue(f.RabbitMQ, "acme.audit-feed.dlq", management.Arguments{"x-delivery-limit": -1.0})
	},
	"HF060": func(f *Facts) { f.Service.Login = fmt.Errorf("%w: 403", broker.ErrCredentials) },
	"HF061": func(f *Facts) { f.Service.Stored, f.Service.StoredDiffers = true, true },
	"HF070": func(f *Facts) {
		f.Manifests[1].Declares.Bindings = append(f.Manifests[1].Declares.Bindings, topology.Binding{Source: "shop", Destination: "orders", Key: "refund.#"})
	},
	"HF071": func(f *Facts) {
		f.Manifests[0].Publishes = append(f.Manifests[0].Publishes, topology.Publication{Exchange: "shop", Key: "refund.made"})
	},
	"HF072": func(f *Facts) {
		f.Manifests[0].Declares.Exchanges[0].Durable = false
		f.RabbitMQ.Exchanges[2].Durable = false
	},
	"HF100": func(f *Facts) { f.Store.Outbox.Groups[1].Oldest = time.Hour },
	"HF101": func(f *Facts) {
		f.Store.Outbox.Groups = append(f.Store.Outbox.Groups, store.Group{State: store.Publishing, Destination: "shop", Count: 2, Oldest: time.Hour})
	},
	"HF102": func(f *Facts) {
		f.Store.Outbox.Groups = append(f.Store.Outbox.Groups, store.Group{State: store.Failed, Destination: "shop", Class: store.ClassUnrouted, Count: 2, Oldest: time.Hour})
	},
	"HF103": func(f *Facts) { f.Store.Outbox.Relays = nil; f.Store.Outbox.Groups[1].Oldest = 2 * time.Minute },
	"HF106": func(f *Facts) {
		f.Store.Outbox.Blockers = []store.Blocker{{PID: 7, User: "app", State: "idle in transaction", Age: time.Hour}}
	},
	"HF107": func(f *Facts) {
		f.Store.Outbox.Relays[0].Closed = []store.Closed{{Destination: "shop", State: "missing", Since: now.Add(-time.Minute)}}
	},
	"HF108": func(f *Facts) { f.Store.Err = fmt.Errorf("%w: a column is missing", store.ErrSchema) },
	"HF110": func(f *Facts) {
		addParked(f)
		named(f.RabbitMQ, "orders.parked").HeadAt = now.Add(-20 * time.Hour)
		f.Store.Inboxes[0].Oldest = time.Hour
	},
	"HF140": func(f *Facts) { drain(f, "orders.parked").Books.Arrived++ },
	"HF141": func(f *Facts) { drain(f, "orders.parked").Places[0].Trouble = "access refused" },
	"HF142": func(f *Facts) { drain(f, "orders.parked").Backlogs = storedFor(time.Hour) },
	"HF143": func(f *Facts) {
		drain(f, "orders.parked").Books = failures.Books{Arrived: 5e6, States: map[failures.State]int64{failures.Done: 5e6}}
	},
	"HF111": func(f *Facts) { f.Store.Outbox.OldestPublished = 10 * 24 * time.Hour },
	"HF115": func(f *Facts) { f.Store.Asides[0].Oldest = 25 * time.Hour },
	"HF116": func(f *Facts) { f.Store.Clock = -time.Minute },
}

// reject has a consumer that rejected 40 messages before the first snapshot, and had acknowledged 150.
func reject(f *Facts, acked int64) {
	for s, n := range map[*management.Snapshot][2]int64{f.Before: {190, 150}, f.RabbitMQ: {200, acked}} {
		q, c := named(s, "orders"), &s.Channels[0]
		q.Totals.Delivered, c.Delivered, q.Totals.Acked, c.Acked = n[0], n[0], n[1], n[1]
	}
}

// addParked has a parked message.
func addParked(f *Facts) {
	for _, s := range []*management.Snapshot{f.RabbitMQ, f.Before} {
		named(s, "orders.parked").Messages = 1
	}
}

// makeStalled makes the queue one in which nothing has moved between the snapshots.
func makeStalled(f *Facts, unacked int64) {
	for _, s := range []*management.Snapshot{f.RabbitMQ, f.Before} {
		q := named(s, "orders")
		q.Ready, q.Unacked, q.Messages, s.Channels[0].Unacked = 5, unacked, 5+unacked, unacked
		finish(s, 99, 99)
	}
}

// finish has a queue and its consumer's channel with so many messages done, and the others unacknowledged.
func finish(s *management.Snapshot, queue, channel int64) {
	q, c := named(s, "orders"), &s.Channels[0]
	q.Totals = management.QueueTotals{Delivered: queue + q.Unacked, Acked: queue}
	c.Delivered, c.Acked = channel+c.Unacked, channel
}

func TestAHealthySystemGivesNoFinding(t *testing.T) {
	r := Examine(healthyFacts())
	for _, found := range r.Findings {
		t.Errorf("%s %s: %s %v", found.ID, found.Subject, found.Summary, found.Evidence)
	}
	if len(r.Findings) == 0 && r.Ran < 50 {
		t.Errorf("only %d checks ran", r.Ran)
	}
}

func TestEveryFaultIsFoundOnceAndByOneCheckAlone(t *testing.T) {
	for id, seed := range faults {
		t.Run(id, func(t *testing.T) {
			f := healthyFacts()
			seed(f)
			found := slices.DeleteFunc(Examine(f).Findings, func(other Finding) bool {
				return other.ID == "HF027" && (id == "HF025" || id == "HF110") // they need a parked message
			})
			if len(found) != 1 || found[0].ID != id {
				for _, other := range found {
					t.Logf("%s %s: %s %v", other.ID, other.Subject, other.Summary, other.Evidence)
				}
				t.Fatalf("%d findings, want one of %s", len(found), id)
			}
			wantCompleteFinding(t, found[0])
		})
	}
}

// wantCompleteFinding checks that a finding has every field that a person needs.
func wantCompleteFinding(t *testing.T, f Finding) {
	t.Helper()
	if f.Severity == 0 || f.Subject == "" || f.Summary == "" || len(f.Evidence) == 0 || f.Notice == "" || len(f.Remedy) == 0 || f.Runbook == "" {
		t.Errorf("something is missing: %+v", f)
	}
}

func TestEveryCheckHasAFaultThatItFinds(t *testing.T) {
	seen := map[string]bool{}
	for _, c := range Checks() {
		if seen[c.ID] {
			t.Errorf("%s is there twice", c.ID)
		}
		seen[c.ID] = true
		if faults[c.ID] == nil && c.Needs != SourcePrometheus && c.Needs != SourceBroker {
			t.Errorf("no fault shows that %s (%s) finds anything", c.ID, c.Title)
		}
	}
}

// TestTheSecondPolicyTakesNothingFromTheFirst: one that is set again leaves the queues that it had.
func TestTheSecondPolicyTakesNothingFromTheFirst(t *testing.T) {
	names := []string{"dead-letters", "dead-letters-2", "dead-letters-3"}
	for n, want := range names {
		f := healthyFacts()
		queue(f.RabbitMQ, "new", nil).Consumers = 1
		for _, name := range names[:n] {
			old := queue(f.RabbitMQ, "of "+name, nil)
			old.Consumers, old.Policy, old.Effective = 1, name, management.Arguments{"dead-letter-exchange": "", "dead-letter-routing-key": "orders"}
		}
		if found := Examine(f).Findings; len(found) != 1 || !strings.Contains(found[0].Remedy[1], " "+want+" '^(new)$'") {
			t.Errorf("%+v, want %s", found, want)
		}
	}
}

// TestADeadLetterQueueThatIsNotThere: nobody may bind anything to the default exchange, which needs
// only a queue of the key's name.
func TestADeadLetterQueueThatIsNotThere(t *testing.T) {
	for key, want := range map[string]string{
		"work.dlq": "Declare a durable queue 'work.dlq'.",
		"":         "Give this queue a dead-letter routing key that is the name of a queue: dead-letter-routing-key in a policy.",
	} {
		f := healthyFacts()
		q := dlx(f.RabbitMQ, management.Arguments{"x-dead-letter-exchange": ""})
		q.Arguments["x-dead-letter-routing-key"] = key
		if key == "" {
			delete(q.Arguments, "x-dead-letter-routing-key")
		}
		if found := Examine(f).Findings; len(found) != 1 || found[0].ID != "HF003" || !slices.Equal(found[0].Remedy, []string{want}) {
			t.Errorf("%q: %+v, want %s", key, found, want)
		}
	}
}

// TestANewPolicyKeepsWhatTheOldOneSet: a queue obeys one alone, and would lose its mirrors or its limit.
func TestANewPolicyKeepsWhatTheOldOneSet(t *testing.T) {
	f := healthyFacts()
	for _, name := range []string{"a", "b", "c"} {
		queue(f.RabbitMQ, name, nil).Consumers = 1
	}
	for _, name := range []string{"a", "c"} {
		old := named(f.RabbitMQ, name)
		old.Policy, old.Effective = "all", management.Arguments{"max-length": 100000.0, "overflow": "reject-publish"}
	}
	f.RabbitMQ.Policies = append(f.RabbitMQ.Policies, management.Policy{VHost: "/", Name: "dead-letters", Pattern: "^away$"}) // of a queue that is away
	queue(f.RabbitMQ, "news", management.Arguments{"x-message-ttl": 60000.0}).Consumers = 1
	want := []string{
		`rabbitmqctl set_policy -p / --apply-to queues --priority 1000 dead-letters-2 '^(a|c)$' ` +
			`'{"dead-letter-exchange":"","dead-letter-routing-key":"dead-letters","max-length":100000,"overflow":"reject-publish"}'`,
		`Or add it on the management page, without the quotes: virtual host /, name dead-letters-2, pattern '^(a|c)$', apply to All Queues, priority 1000, definition ` +
			`dead-letter-exchange = (empty), dead-letter-routing-key = dead-letters, max-length = 100000 (Number), overflow = reject-publish`,
		`rabbitmqctl set_policy -p / --apply-to queues dead-letters-3 '^(b)$' '{"dead-letter-exchange":"","dead-letter-routing-key":"dead-letters"}'`,
	}
	if found := Examine(f).Findings; len(found) != 1 || !slices.Equal(found[0].Remedy[1:4], want) || !strings.Contains(found[0].Remedy[5], `length limit: all of those would go there, too. Here: "news".`) {
		t.Errorf("%+v\nwant %q", found, want)
	}
}

// TestWithoutRatesNoQueueCountsAsStalled: all rates are 0 then, and it says so.
func TestWithoutRatesNoQueueCountsAsStalled(t *testing.T) {
	f := healthyFacts()
	makeStalled(f, 10)
	f.RabbitMQ.Overview.RatesMode = "none"
	if r := Examine(f); len(r.Findings) != 0 || len(r.Blind) != 1 {
		t.Errorf("%+v, blind: %q", r.Findings, r.Blind)
	}
}

// TestANodeThatIsDownIsOneFinding: its queues stand still, nobody consumes them and they grow.
func TestANodeThatIsDownIsOneFinding(t *testing.T) {
	f := healthyFacts()
	f.RabbitMQ.Nodes[2].Running, f.RabbitMQ.Nodes[1].Running = false, false
	q := named(f.RabbitMQ, "orders")
	q.Members, q.Online = []string{f.RabbitMQ.Nodes[0].Name, f.RabbitMQ.Nodes[1].Name, f.RabbitMQ.Nodes[2].Name}, []string{f.RabbitMQ.Nodes[0].Name}
	q.Consumers, q.Ready, q.Messages = 0, 1000, 1000
	f.RabbitMQ.Consumers = nil
	found := Examine(f).Findings
	if len(found) != 2 || found[0].ID != "HF044" || found[1].ID != "HF044" || !strings.Contains(strings.Join(found[0].Evidence, "; "), `queue "orders"`) {
		t.Errorf("%+v", found)
	}
}

func TestABoundedQueueFillsNoDisk(t *testing.T) {
	f := healthyFacts()
	f.RabbitMQ.Nodes[0].DiskFree = 100 << 20
	f.Service = nil // a limit of somebody's own is refused at the next start: HF055
	named(f.RabbitMQ, "orders.parked").Arguments = management.Arguments{"x-delivery-limit": -1.0, "x-max-length": 10.0, "x-overflow": "reject-publish"}
	if r := Examine(f); len(r.Findings) != 0 {
		t.Errorf("%+v", r.Findings)
	}
}

func TestDeadLettersOnTheirWayAreNotStuck(t *testing.T) {
	for name, c := range map[string]struct {
		before, now, ready int64
		stuck              bool
	}{
		"a busy broker has a few under way":  {5, 8, 20, false},
		"the same number, by chance":         {7, 7, 20, false},
		"a backlog that shrinks":             {500, 400, 0, false},
		"a few that are all that is left":    {7, 7, 0, true},
		"more than the broker has under way": {40, 70, 20, true},
	} {
		f := healthyFacts()
		for s, dead := range map[*management.Snapshot]int64{f.Before: c.before, f.RabbitMQ: c.now} {
			q := named(s, "holdfast.retry.1000.orders")
			q.DeadLetter, q.Ready, q.Messages = dead, c.ready, dead+c.ready
		}
		if found := findUndeliverable(f); (len(found) > 0) != c.stuck {
			t.Errorf("%s: %+v", name, found)
		}
	}
}

func TestACheckThatFailsStopsNoOther(t *testing.T) {
	bad := Check{ID: "HF999", Title: "bad", Needs: SourceRabbitMQ, Find: func(*Facts) []Finding { panic(errors.New("a defect")) }}
	found := bad.run(healthyFacts())
	if len(found) != 1 || found[0].ID != "HF999" || found[0].Severity != Warning {
		t.Errorf("found %+v", found)
	}
}

// TestAWaitQueueWithAKeyThatLeadsNowhere: a dead-letter routing key replaces all others, so no CC can save its messages.
func TestAWaitQueueWithAKeyThatLeadsNowhere(t *testing.T) {
	for messages, want := range map[int64]Severity{0: Warning, 3: Error} {
		f := healthyFacts()
		args := management.Arguments{"x-message-ttl": 5000.0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "typo"}
		queue(f.RabbitMQ, "work.wait", args).Messages = messages
		if found := Examine(f).Findings; len(found) != 1 || found[0].ID != "HF003" || found[0].Severity != want {
			t.Errorf("with %d messages: %+v, want %v", messages, found, want)
		}
	}
}

// A work queue whose consumer has crashed, or polls, has the same delivery limit.
func TestADeliveryLimitIsFoundWithoutASubscriber(t *testing.T) {
	f := healthyFacts()
	queue(f.RabbitMQ, "bounded", management.Arguments{"x-max-length": 1000.0})
	queue(f.RabbitMQ, "polled", nil).Totals = management.QueueTotals{Fetched: 10, Acked: 10}
	queue(f.RabbitMQ, "without-acks", nil).Totals = management.QueueTotals{Fetched: 10, Grabbed: 10}
	found := Examine(f).Findings
	if len(found) != 1 || found[0].ID != "HF004" || !strings.HasPrefix(found[0].Evidence[0], "2 queues") || strings.Contains(found[0].Evidence[0], "without-acks") {
		t.Errorf("%+v", found)
	}
}

func TestANewPolicyOverridesOneThatTheStatisticsDoNotShowYet(t *testing.T) {
	f := healthyFacts()
	queue(f.RabbitMQ, "jobs", nil).Consumers = 1
	f.RabbitMQ.Policies = append(f.RabbitMQ.Policies, management.Policy{
		VHost: "/", Name: "new", Pattern: "^jobs$", ApplyTo: "queues", Priority: 3, Definition: management.Arguments{"overflow": "reject-publish"},
	})
	found := Examine(f).Findings
	if len(found) != 1 || !strings.Contains(found[0].Remedy[1], "--priority 1000") || !strings.Contains(found[0].Remedy[1], "reject-publish") {
		t.Errorf("%+v", found)
	}
}
