package jetstream

import (
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestRestoreRaw_keeps_the_text_of_a_Timestamp(t *testing.T) {
	for _, text := range []string{"2026-01-02T10:00:00Z", "2026-01-02T12:00:00+02:00", "2026-01-02T10:00:00.000Z", "yesterday"} {
		h := nats.Header{headerTimestamp: {text}}
		m := decodeMessage(h, nil)
		raw := restoreRaw(&broker.Stored{Message: &m, Native: nativeFields(h, &m)})
		if got := firstValue(raw.Header, headerTimestamp); got != text {
			t.Errorf("%q comes back as %q", text, got)
		}
	}
}
