package queues

import (
	"math"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

func TestDisplacedRecordsOfOneKindShareAGroup(t *testing.T) {
	if BeforeCulprit.Group() == BehindCulprit.Group() {
		t.Error("both kinds have one group")
	}
	for _, d := range Displacements() {
		for _, n := range []int64{1, 42, 404, 503, 2027, 1_700_000_000, 1_700_000_000_000, math.MaxInt64} {
			if text := d.At(int32(n%1000), n); fingerprint.ID(text) != d.Group() {
				t.Errorf("another group for %q", text)
			}
		}
	}
}

func TestACopyKeepsTheIDsThatParkTook(t *testing.T) {
	for _, c := range []struct {
		suspect, asked string
		want           bool
	}{
		{"orders-0@14", "orders-0@14", true},
		{"orders-0@140", "orders-0@14", false},
		{"orders-0@14", "0@14", true},
		{"orders-10@14", "0@14", false},
		{"123456789012", "123456789012", true},
		{"5310", "5310", false},
		{"5310", "9d1f", true},
		{"5310", "acme", false},
	} {
		m := &broker.Stored{
			Message: &broker.Message{Headers: map[string]any{"task_id": "9d1f", "tenant_id": "acme"}},
			Capture: &broker.Capture{Reason: broker.ReasonVerdict, Type: ParkedByHandType, Cause: CauseOfParking(c.suspect, "anna", "")},
		}
		if WasParkedAs(m, c.asked) != c.want {
			t.Errorf("%+v", c)
		}
	}
}
