package edit

import (
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

const report = `{"originalTopic":"orders","partition":2,"error":"no rate","payload":{"n":1},`

func applyToRecord(was, now string, headers map[string]any) (*broker.Message, broker.Action) {
	headers["x-holdfast-record-position"] = "orders.dlq/0/0@1"
	m := &broker.Stored{Queue: "orders.dlq", Message: &broker.Message{Body: []byte(was), Headers: headers}}
	a := broker.Action{Target: broker.Target{Key: "old"}, Stamp: map[string]any{"tenant": "eu"}}
	edited := Apply(m, &a, []byte(now), nil)
	return edited, a
}

func TestApply_sends_the_key_and_headers_of_the_edited_wrapper(t *testing.T) {
	_, a := applyToRecord(report+`"key":"old","headers":{"tenant":"eu"}}`, report+`"key":"new","headers":{"region":"us"}}`, map[string]any{})
	if a.Target.Key != "new" || len(a.Stamp) != 1 || a.Stamp["region"] != "us" {
		t.Errorf("%+v", a)
	}
}

func TestApply_keeps_the_key_and_partition_of_a_replaced_wrapper(t *testing.T) {
	m, a := applyToRecord(report+`"key":"old"}`, `{"n":2}`, map[string]any{})
	if a.Target.Key != "old" || m.Headers[dlqformat.KafkaHomeHeader] != "orders/2" {
		t.Errorf("%+v with %v", a, m.Headers)
	}
}

func TestApply_replaces_all_headers_but_those_of_the_failure(t *testing.T) {
	m, _ := applyToRecord("a", "b", map[string]any{"tenant": "eu", "x-exception-fqcn": "E", "x-original-topic": "orders", "x-original-partition": "2"})
	if m.Headers["tenant"] != nil || dlqformat.KafkaSourceOf(m.Headers, dlqformat.Custom{}).Home() != "orders/2" {
		t.Errorf("%v", m.Headers)
	}
}
