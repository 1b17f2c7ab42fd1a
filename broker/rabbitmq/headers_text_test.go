package rabbitmq

import (
	"maps"
	"reflect"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestOurHeadersAreStringsOnTheWireOnly(t *testing.T) {
	t.Parallel()
	retry := amqp.Table{}
	setCapture(retry, &broker.Capture{ID: "12", Attempt: 2, Lap: 3, Crashes: 4, Failures: 5, Wait: time.Hour})
	for name, headers := range map[string]amqp.Table{
		"outbox or reply": {},
		"retry or hold":   retry,
		"replay":          {broker.HeaderReplays: int64(2), broker.HeaderHearsay: true, headerCut: []any{"a", "b"}},
		"import":          {broker.HeaderUnconfirmed: true},
	} {
		headers["own"] = int64(1)
		sent := maps.Clone(headers)
		setSeq(sent, 7)
		for header, v := range sent {
			if _, is := v.(string); is == (header == "own") {
				t.Errorf("%s: %s is sent as %T", name, header, v)
			}
		}
		new(rawMessage).read(&amqp.Delivery{Headers: sent}, "orders")
		if !reflect.DeepEqual(sent, headers) {
			t.Errorf("%s: a handler sees %#v, want %#v", name, sent, headers)
		}
	}
}
