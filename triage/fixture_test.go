package triage_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/triage"
)

// fixture is a broker in memory with the queue orders and what belongs to it.
type fixture struct {
	*membroker.Broker
	t *testing.T
}

const (
	source = "orders"
	parked = "orders.parked"
)

var place = triage.Place{Queue: parked}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	b := membroker.New()
	t.Cleanup(func() { _ = b.Close() })
	for _, q := range []string{source, parked, "orders.hold", "holdfast.parked"} {
		b.DeclareQueue(q)
	}
	return &fixture{Broker: b, t: t}
}

// newCapture returns failure headers, after the changes.
func newCapture(id string, changes ...func(*broker.Capture)) *broker.Capture {
	c := &broker.Capture{
		ID: id, Attempt: 5, Reason: broker.ReasonExhausted, Error: "the bank said no",
		Origin:        broker.Origin{Queue: source, Exchange: "shop", Key: "orders.created"},
		FirstFailedAt: time.Now().Add(-2 * time.Hour), FailedAt: time.Now().Add(-time.Hour),
	}
	for _, change := range changes {
		change(c)
	}
	return c
}

// noCapture makes put store a message without failure headers.
var noCapture *broker.Capture

// put stores a message with the failure headers c, after the changes.
func (d *fixture) put(queue string, c *broker.Capture, changes ...func(*broker.Message)) {
	d.t.Helper()
	m := &broker.Message{Body: []byte(`{"n":1}`), ContentType: "application/json", Headers: map[string]any{"tenant": "acme"}}
	if c != nil {
		c.Each(func(name string, v any) { m.Headers[name] = v })
		m.Body = fmt.Appendf(nil, `{"id":%q}`, c.ID)
	}
	for _, change := range changes {
		if change != nil { // a case of a table may have none
			change(m)
		}
	}
	d.Bind(membroker.Exchange, queue, queue)
	if err := d.Publish(context.Background(), broker.Target{Exchange: membroker.Exchange, Key: queue}, m); err != nil {
		d.t.Fatal(err)
	}
}

// fill parks n messages, p1 … pn.
func (d *fixture) fill(n int) {
	d.t.Helper()
	for i := range n {
		d.put(parked, newCapture(fmt.Sprintf("p%d", i+1)))
	}
}

// bodies returns the bodies of a queue's messages, which tell them apart.
func (d *fixture) bodies(queue string) []string {
	out := []string{}
	for _, m := range d.Messages(queue) {
		out = append(out, string(m.Message.Body))
	}
	return out
}

func (d *fixture) want(queue string, ids ...string) {
	d.t.Helper()
	want := []string{}
	for _, id := range ids {
		want = append(want, fmt.Sprintf(`{"id":%q}`, id))
	}
	if got := d.bodies(queue); fmt.Sprint(got) != fmt.Sprint(want) {
		d.t.Errorf("%s holds %v, want %v", queue, got, want)
	}
}
