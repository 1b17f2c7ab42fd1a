package jetstream

import (
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/broker"
)

// FuzzNewDelivery: a message has the ack subject and the headers that its sender gave it. Whoever may publish to an inbox
// chooses both.
func FuzzNewDelivery(f *testing.F) {
	const ack = "$JS.ACK.orders.billing.1.2.3.1700000000000000000.4"
	f.Add(ack, "Nats-Msg-Id", "x", "a%3Ab:c")
	f.Add("$JS.ACK.domain.account.orders.billing.1.2.3.1700000000000000000.4.token", broker.HeaderVersion, "1", ":")
	f.Add("$JS.ACK.orders.billing.18446744073709551615.-1.x..", "Timestamp", "now", "%")
	f.Fuzz(func(t *testing.T, reply, name, value, packed string) {
		raw := &nats.Msg{Subject: "orders.new", Reply: reply, Sub: &nats.Subscription{}, Data: []byte("body"), Header: nats.Header{
			name: {value}, headerPacked: {packed},
		}}
		d, err := newDelivery(&session{sub: broker.Subscription{Queue: "orders/billing"}}, raw, feedSource)
		if err != nil {
			return
		}
		if d.message.Attempt < 1 || d.facts.Crashes < 0 || string(d.message.Body) != "body" {
			t.Errorf("%+v, %+v", d.message, d.facts)
		}
		if copied := decodeMessage(copyHeaders(raw.Header, exceptFailureHeaders(new(broker.Message))), raw.Data); copied.Attempt != 1 {
			t.Errorf("a copy is attempt %d", copied.Attempt)
		}
	})
}
