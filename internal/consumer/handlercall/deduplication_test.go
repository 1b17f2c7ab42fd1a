package handlercall

import (
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/testenv/idtest"
)

func TestDeduplicationID_differs_for_each_sending_of_the_received_message(t *testing.T) {
	var memo Memo
	seen := map[string]string{}
	for name, received := range map[string]*broker.Message{
		"first":             {},
		"another id":        {ID: "2"},
		"another body":      {Body: []byte("b")},
		"another queue":     {Origin: broker.Origin{Queue: "audit"}},
		"replayed":          {Headers: map[string]any{broker.HeaderReplayID: "1"}},
		"replayed again":    {Headers: map[string]any{broker.HeaderReplayID: "2"}},
		"imported":          {Headers: map[string]any{broker.HeaderImported: "1"}},
		"imported again":    {Headers: map[string]any{broker.HeaderImported: "1"}},
		"republished":       {Headers: map[string]any{broker.HeaderOutboxRepublished: "1"}},
		"sent again to SQS": {Headers: map[string]any{"x-sqs-message-id": "2"}},
	} {
		memo.Begin(received)
		id := memo.ReserveDeduplicationID(broker.Target{}, &broker.Message{ID: "invoice"})
		if other, taken := seen[id]; taken {
			t.Errorf("%q and %q share an id", name, other)
		}
		seen[id] = name
	}
}

func TestDeduplicationID_is_used_again_after_a_failure(t *testing.T) {
	var memo Memo
	memo.Begin(&broker.Message{})
	first := memo.ReserveDeduplicationID(broker.Target{}, &broker.Message{})
	memo.ReleaseDeduplicationID(first)
	if second := memo.ReserveDeduplicationID(broker.Target{}, &broker.Message{}); second != first {
		t.Errorf("%s became %s", first, second)
	}
}

func TestDeduplicationID_of_a_batch_is_new_after_a_replay(t *testing.T) {
	idWith := func(headers map[string]any) string {
		var memo Memo
		memo.JoinBatch(&broker.Message{Headers: headers})
		memo.JoinBatch(&broker.Message{})
		return memo.ReserveDeduplicationID(broker.Target{}, &broker.Message{ID: "invoice"})
	}
	first := idWith(nil)
	if retried := idWith(nil); retried != first {
		t.Errorf("a retry has changed %q to %q", first, retried)
	}
	if idWith(map[string]any{broker.HeaderReplayID: "1"}) == first {
		t.Error("the broker would drop what a replay publishes")
	}
}

func TestDeduplicationID_differs_for_each_publication_of_another_attempt(t *testing.T) {
	id := func(to broker.Target, out broker.Message) string {
		var memo Memo
		memo.Begin(&broker.Message{ID: "1"})
		return memo.ReserveDeduplicationID(to, &out)
	}
	ids := map[string]string{}
	for name, to := range map[string]broker.Target{"first": {}, "queue": {Queue: "x"}, "exchange": {Exchange: "x"}, "key": {Key: "x"}} {
		ids[name] = id(to, broker.Message{})
	}
	for name, out := range map[string]broker.Message{
		"id": {ID: "x"}, "ordering key": {OrderingKey: "x"}, "type": {Type: "x"}, "correlation": {CorrelationID: "x"},
		"reply": {ReplyTo: "x"}, "body": {Body: []byte("x")}, "header": {Headers: map[string]any{"tenant": "x"}},
	} {
		ids[name] = id(broker.Target{}, out)
	}
	idtest.Distinct(t, ids)
}
