package gcppubsub

import (
	"testing"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
)

func TestTimestamp_in_another_format_is_a_header(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]any{"1700000000": "1700000000", "2026-01-02T03:04:05Z": nil} {
		m := decodeMessage(&pubsubpb.PubsubMessage{Attributes: map[string]string{attrTimestamp: text}})
		if m.Headers["Timestamp"] != want || m.Timestamp.IsZero() == (want == nil) {
			t.Errorf("%s: property %v, headers %v", text, m.Timestamp, m.Headers)
		}
	}
}
