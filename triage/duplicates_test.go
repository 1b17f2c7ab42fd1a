package triage_test

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/testenv/idtest"
	"github.com/holdfast-mq/holdfast/triage"
)

func TestCopyID_differs_for_dead_letters_that_differ(t *testing.T) {
	ids := map[string]string{}
	for name, m := range map[string]*broker.Message{
		"first": {}, "id": {ID: "x"}, "type": {Type: "x"}, "body": {Body: []byte("x")}, "time": {Timestamp: time.Unix(1, 0)},
		"correlation": {CorrelationID: "x"}, "reply": {ReplyTo: "x"},
		"header": {Headers: map[string]any{"tenant": "x"}}, "replay": {Headers: map[string]any{broker.HeaderReplayID: "x"}},
		"queue": {Origin: broker.Origin{Queue: "x"}}, "key": {Origin: broker.Origin{Key: "x"}},
	} {
		ids[name] = triage.CopyID(&broker.Stored{Message: m, DeadLettered: "rejected"})
	}
	idtest.Distinct(t, ids)
	if triage.CopyID(&broker.Stored{Message: &broker.Message{}}) != "" {
		t.Error("equal messages without an id or a record count as copies")
	}
}
