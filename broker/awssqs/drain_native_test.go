package awssqs

import (
	"reflect"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/holdfast-mq/holdfast/broker"
)

// A drained message becomes the rawMessage that it was, and a producer's attribute never a field of ours.
func FuzzNative(f *testing.F) {
	f.Add("a", "amount", "Number.cents", "12")
	f.Add("a", attrTimestamp, typeText, "yesterday")
	f.Add("a", broker.HeaderVersion, typeText, "1")
	f.Add("YQ==", attrTransfer, typeText, base64Encoding)
	f.Add("0000", attrTransfer, "String.label", base64Encoding)
	f.Add("not base64", attrTransfer, typeText, base64Encoding)
	f.Add(`{"Type":"Notification","MessageId":"m","TopicArn":"arn:t","Message":"a","MessageAttributes":{"in":{"Type":"String","Value":"v"}}}`, "out", typeText, "v")
	f.Fuzz(func(t *testing.T, body, name, kind, v string) {
		a := (&packedAttribute{Folded: map[string]foldedAttribute{name: {Type: kind, Text: v}}}).unfold()
		if body == "" || !isValidText(body+" "+name+" "+kind+" "+v) || name == packedName {
			return
		}
		was := parseRawMessage(types.Message{MessageId: aws.String("id"), Body: &body, MessageAttributes: a}, false)
		m := was.decode()
		native, err := nativeFields(was, &m)
		if err != nil {
			t.Fatal(err)
		}
		is, err := restoreRaw(&broker.Stored{Message: &m, Native: native}, false)
		if err != nil || is.body != body || !reflect.DeepEqual(is.attributes, was.attributes) || len(is.packed.Fields) > len(was.packed.Fields) {
			t.Errorf("%+v has become %+v (%v)", was, is, err)
		}
	})
}

func TestA_plan_stamps_ten_attributes_only_for_the_consumer_that_parked_them(t *testing.T) {
	a := attributes{}
	for _, name := range "abcdefghij" {
		a[string(name)] = encodeValue("v")
	}
	l := parseRawMessage(types.Message{MessageId: aws.String("id"), Body: aws.String("a"), MessageAttributes: a}, false)
	m := l.decode()
	stored := &broker.Stored{Message: &m, Capture: &broker.Capture{ID: "id", Reason: broker.ReasonVerdict, Origin: broker.Origin{Queue: "orders"}}}
	for queue, want := range map[string]any{"orders": "box", "legacy": nil} {
		replay := broker.Action{Fresh: true, Target: broker.Target{Queue: queue}, Stamp: map[string]any{broker.HeaderReceipt: "box"}}
		forms, err := new(Broker).copiesForAction(l, stored, replay, queue)
		if err != nil {
			t.Fatal(err)
		}
		got := parseRawMessage(types.Message{Body: &forms[0].body, MessageAttributes: forms[0].attributes}, false).decode().Headers
		if got[broker.HeaderReceipt] != want || got["j"] != "v" {
			t.Errorf("%s gets %v", queue, got)
		}
	}
}
