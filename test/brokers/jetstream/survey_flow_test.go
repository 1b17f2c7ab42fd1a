//go:build slow

package jetstream_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/internal/driver/flow"
)

func TestSample_shows_acks_behind_an_open_message_and_redeliveries(t *testing.T) {
	t.Parallel()
	p := newTestEnv(t)
	p.stream("ORDERS")
	p.consumer("ORDERS", "billing")
	p.publish("a", "b", "c")
	b := p.open()
	read := func() flow.Sample {
		r, err := b.Sample(p.ctx(), "ORDERS/billing")
		p.must(err)
		return r
	}
	if r := read(); r.Ready.Or(0) != 3 || r.Consumers.Or(-1) != 0 || r.Clients.Unlisted {
		t.Errorf("%+v", r)
	}
	first, second := p.nextOfBilling(), p.nextOfBilling()
	before := read()
	p.must(second.DoubleAck(p.ctx()))
	p.eventually("the ack shows", func() bool { r := read(); return r.Mark != before.Mark && r.Ready.Or(0)+r.Unsettled == 2 })
	before = read()
	p.must(first.Nak())
	p.eventually("the message has come again", func() bool {
		p.nextOfBilling()
		return read().Repeating == 1
	})
	if r := read(); r.Repeats != 1 || r.Mark != before.Mark {
		t.Errorf("%+v after %+v", r, before)
	}
}

func TestReadSettings_names_settings_that_lose_or_skip_messages(t *testing.T) {
	t.Parallel()
	p := newTestEnv(t)
	p.stream("ORDERS", func(c *natsjs.StreamConfig) { c.Retention = natsjs.InterestPolicy })
	b := p.open()
	wantWarning := func(queue, want string) {
		t.Helper()
		r, err := b.ReadSettings(p.ctx(), queue)
		if err != nil || !strings.Contains(strings.Join(r.Warnings, "\n"), want) {
			t.Errorf("%q is missing in %+v: %v", want, r, err)
		}
	}
	wantWarning("ORDERS", "drops each message at once")
	p.consumer("ORDERS", "billing")
	wantWarning("ORDERS/billing", "interest retention")
	p.consumer("ORDERS", "passing", func(c *natsjs.ConsumerConfig) { c.Name, c.Durable, c.InactiveThreshold = "passing", "", time.Hour })
	if queues, err := b.QueuesNamed(p.ctx(), "ORDERS"); err != nil || !slices.Equal(queues, []string{"ORDERS", "ORDERS/passing"}) {
		t.Errorf("the stream stands for %q: %v", queues, err)
	}
}

func TestReadSettings_warns_of_messages_that_no_consumer_will_get(t *testing.T) {
	t.Parallel()
	p := newTestEnv(t)
	takes := func(subjects ...string) func(*natsjs.ConsumerConfig) {
		return func(c *natsjs.ConsumerConfig) { c.FilterSubjects = subjects }
	}
	queue := p.queue(takes("orders.in"))
	b := p.open()
	wantWarning := func(when string, want bool) {
		t.Helper()
		r, err := b.ReadSettings(p.ctx(), queue)
		p.must(err)
		text := strings.Join(slices.Concat(r.Notes, r.Warnings), "\n")
		if want && !strings.Contains(text, "at least 1 message that no consumer has pending\nno consumer will get") || !want && text != "" {
			t.Errorf("%s: %+v", when, r)
		}
	}
	p.send("orders.other", "skipped")
	p.publish("taken")
	p.must(p.nextOfBilling().DoubleAck(p.ctx()))
	p.eventually("the finished message is gone", func() bool { return p.countStored("ORDERS") == 1 })
	wantWarning("no filter covers it", true)
	p.consumer("ORDERS", "others", takes("orders.other"))
	wantWarning("another consumer has it pending", false)
	p.must(p.js.DeleteConsumer(p.ctx(), "ORDERS", "others"))
	p.consumer("ORDERS", "billing", takes("orders.in", "orders.other"))
	wantWarning("the filter was widened", true)
	p.must(p.js.DeleteConsumer(p.ctx(), "ORDERS", "billing"))
	p.consumer("ORDERS", "billing", takes("orders.in", "orders.other"))
	wantWarning("the consumer was replaced, as advised", false)
}
