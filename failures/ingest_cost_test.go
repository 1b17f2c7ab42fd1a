package failures

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/rules/searchindex"
)

func TestGroupingAMessageAllocatesWithinItsBound(t *testing.T) {
	const bound = 40
	const text = "HTTP 409 Conflict: order 1000123: bank answered 503"
	capture := &broker.Capture{ID: "c1", Reason: broker.ReasonExhausted, Attempt: 5, Error: text, FailedAt: time.Unix(1e9, 0)}
	message := &broker.Message{ID: "m1", Body: []byte(`{"order":"ORD-1000123"}`), ContentType: "application/json", Headers: map[string]any{"tenant": "acme"}}
	capture.Each(func(name string, value any) { message.Headers[name] = value })
	batch := []storedMessage{{Stored: &broker.Stored{Message: message, Capture: capture}, seq: 1}}
	rules := Hiding{}.rules()
	var lists searchindex.Postings
	if n := testing.AllocsPerRun(100, func() { parseMessages(batch)[0].index(&lists, rules) }); n > bound {
		t.Errorf("%v allocations; the bound is %d", n, bound)
	}
}
