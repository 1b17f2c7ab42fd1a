package broker

import (
	"maps"
	"testing"
	"time"
)

func TestTextHeaders(t *testing.T) {
	m := Message{Headers: map[string]any{
		"traceparent": "00-1", "empty": "", "count": int32(3), "paid": true, "raw": []byte{0xff}, "at": time.Unix(0, 0),
		"list": []any{"a"}, "table": map[string]any{"a": "b"}, "null": nil,
		HeaderAttempt: int64(2), "x-death": []any{}, "x-first-death-queue": "q", "x-delivery-count": int64(1), "x-sqs-message-id": "1",
	}}
	want := map[string]string{"traceparent": "00-1", "empty": "", "count": "3", "paid": "true", "raw": "\xff", "at": "1970-01-01T00:00:00Z"}
	if got := m.TextHeaders(); !maps.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if new(Message).TextHeaders() == nil {
		t.Error("a caller cannot add to the headers of a message without any")
	}
}
