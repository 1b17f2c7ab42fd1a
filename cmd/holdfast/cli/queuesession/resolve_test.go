package queuesession

import (
	"context"
	"reflect"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// deadLetters is a dead-letter queue of the source orders.
type deadLetters struct {
	name     string
	messages int
}

// newResolver returns a resolver for a RabbitMQ that has the queue orders, its parked queue, and these dead-letter
// queues.
func newResolver(t *testing.T, flags Flags, parked int, dead ...deadLetters) *resolver {
	t.Helper()
	driver := membroker.New()
	t.Cleanup(func() { _ = driver.Close() })
	driver.DeclareQueue("orders")
	driver.DeclareQueue("billing")
	listed := []queues.FailureQueue{{Name: "orders"}, {Name: "billing"}}
	fill := func(q queues.FailureQueue, messages int) {
		driver.DeclareQueue(q.Name)
		for range messages {
			if err := driver.Publish(t.Context(), broker.Target{Queue: q.Name}, &broker.Message{Body: []byte("{}")}); err != nil {
				t.Fatal(err)
			}
		}
		q.Counted = true
		q.Messages = messages
		listed = append(listed, q)
	}
	if parked >= 0 {
		fill(queues.FailureQueue{Name: "orders.parked", Role: queues.RoleParked, Evidence: queues.EvidenceOurs}, parked)
	}
	for _, q := range dead {
		fill(queues.FailureQueue{Name: q.name, Role: queues.RoleDead, Evidence: queues.EvidenceName, Conventional: true}, q.messages)
	}
	catalog := app.NewCatalog(driver, "amqp://localhost/", func(context.Context) ([]queues.FailureQueue, error) { return listed, nil })
	withStore := newBroker(nil, &flags, &Coverage{}) // Without a runtime, any attempt to print panics.
	withStore.Broker = driver
	return &resolver{broker: withStore, catalog: catalog, flags: &flags}
}

func TestNameRules(t *testing.T) {
	const noParkedQueue = -1
	dlq := deadLetters{"orders.dlq", 2}
	errorQueue := deadLetters{"orders_error", 1}
	for _, c := range []struct {
		name   string
		rule   NameRule
		typed  []string
		flags  Flags
		parked int
		dead   []deadLetters

		sources, targets []string
		from, notice     string
		incomplete       bool
		err              string
	}{
		{
			name: "a replay takes every failure queue", rule: ForReplay, typed: []string{"orders"}, parked: 1, dead: []deadLetters{dlq},
			sources: []string{"orders"}, targets: []string{"orders.parked", "orders.dlq"},
		},
		{
			name: "a removal takes one, and names the other", rule: ForRemoval, typed: []string{"orders"}, parked: 1, dead: []deadLetters{dlq},
			sources: []string{"orders"}, targets: []string{"orders.parked"}, notice: "this leaves out 2 dead letters in orders.dlq",
		},
		{
			name: "a second removal does not go on to the other, and gives no all-clear", rule: ForRemoval, typed: []string{"orders"}, dead: []deadLetters{dlq},
			sources: []string{"orders"}, targets: []string{"orders.parked"}, notice: "this leaves out 2 dead letters in orders.dlq", incomplete: true,
		},
		{
			name: "a removal says which dead-letter queue it has found", rule: ForRemoval, typed: []string{"orders"}, parked: noParkedQueue, dead: []deadLetters{dlq},
			sources: []string{"orders"}, targets: []string{"orders.dlq"}, from: "orders.dlq", notice: "the dead letters of orders are in orders.dlq",
		},
		{
			name: "a removal does not choose among dead-letter queues", rule: ForRemoval, typed: []string{"orders"}, parked: noParkedQueue, dead: []deadLetters{dlq, errorQueue},
			err: "orders has several dead-letter queues",
		},
		{
			name: "a read needs no choice", rule: ForReading, typed: []string{"orders"}, parked: noParkedQueue, dead: []deadLetters{dlq, errorQueue},
			sources: []string{"orders"}, targets: []string{"orders.dlq"}, from: "orders.dlq",
		},
		{
			name: "a dead-letter queue alone works like --from", rule: ForRemoval, typed: []string{"orders.dlq"}, parked: noParkedQueue, dead: []deadLetters{dlq},
			from: "orders.dlq",
		},
		{
			name: "a move refuses a dead-letter queue beside another name", rule: ForReplay, typed: []string{"orders.dlq", "billing"}, parked: noParkedQueue, dead: []deadLetters{dlq},
			err: "name it alone",
		},
		{
			name: "--from means that queue alone", rule: ForReplay, typed: []string{"orders"}, flags: Flags{From: "orders_error"}, parked: 1, dead: []deadLetters{dlq, errorQueue},
			sources: []string{"orders"}, targets: []string{"orders_error"}, from: "orders_error",
		},
		{
			name: "a name counts once", rule: ForRemoval, typed: []string{"orders", "orders"}, parked: 1,
			sources: []string{"orders"}, targets: []string{"orders.parked"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newResolver(t, c.flags, c.parked, c.dead...)
			named, err := r.resolve(t.Context(), c.rule, c.typed)
			if c.err != "" || err != nil {
				if c.err == "" || err == nil || !strings.Contains(err.Error(), c.err) {
					t.Fatalf("got the error %v, want %q", err, c.err)
				}
				return
			}
			var targets []string
			for _, target := range (&FailureQueues{Named: named, broker: r.broker}).TargetsOf(named.Sources) {
				targets = append(targets, target.Queue)
			}
			got := []any{named.Sources, targets, named.From, named.Incomplete}
			if want := []any{c.sources, c.targets, c.from, c.incomplete}; !reflect.DeepEqual(got, want) {
				t.Errorf("got the sources, targets, --from and incompleteness %v, want %v", got, want)
			}
			wantNotice(t, named.Notices, c.notice)
		})
	}
}

// wantNotice expects one notice that starts with text, or none if text is empty.
func wantNotice(t *testing.T, got Notices, text string) {
	t.Helper()
	if text == "" && len(got) == 0 {
		return
	}
	if text == "" || len(got) != 1 || !strings.HasPrefix(got[0].Text, text) {
		t.Errorf("got the notices %+v, want %q", got, text)
	}
}
