package sidecar

import (
	"context"
	"maps"
	"reflect"
	"testing"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

type headerRecorder struct{ headers map[string]any }

func (r *headerRecorder) Publish(_ context.Context, _ broker.Target, m *broker.Message) error {
	r.headers = m.Headers
	return nil
}

func TestPublisher_sends_the_headers_that_a_worker_passes_on_as_they_came(t *testing.T) {
	t.Parallel()
	received := &holdfast.Message{Headers: map[string]any{
		"binary": []byte{0xff}, "long": make([]byte, 9000), "repeated": []any{"a", []byte{0xff}}, "count": int32(7),
		"looks": "base64:/w==", "changed": int32(1), "CC": []any{"payouts"},
	}}
	headers := newWorkerRequest("1", received).Headers
	headers["changed"], headers["own"] = "2", headers["binary"]
	want := maps.Clone(received.Headers)
	want["changed"], want["own"], want["CC"] = "2", "base64:/w==", `["payouts"]`

	var sent headerRecorder
	publisher := NewPublisher(&sent)
	defer publisher.Close()
	if err := publisher.publish(t.Context(), received, []workerPublication{{Queue: "out", Headers: headers}}); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(sent.headers, want) {
		t.Errorf("sent %.30q, want %.30q", sent.headers, want)
	}
}
