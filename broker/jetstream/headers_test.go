package jetstream

import "testing"

func TestTimestamp_in_another_format_is_a_header(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]any{"1700000000": "1700000000", "2026-01-02T03:04:05Z": nil} {
		m := decodeMessage(map[string][]string{headerTimestamp: {text}}, nil)
		if m.Headers["Timestamp"] != want || m.Timestamp.IsZero() == (want == nil) {
			t.Errorf("%s: property %v, headers %v", text, m.Timestamp, m.Headers)
		}
	}
}
