package kafka

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestParsePartition_allocates_nothing_without_a_number(t *testing.T) {
	if n := testing.AllocsPerRun(100, func() { parsePartition("") }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestReadingARecordAllocatesWithinItsBound(t *testing.T) {
	const bound = 5 // the key, and two each for the position and the headers
	raw := &kgo.Record{Topic: "orders", Key: []byte("account-7"), Value: []byte("{}"), Timestamp: time.Unix(1e9, 0)}
	n := testing.AllocsPerRun(100, func() {
		if _, _, err := readMessage(raw, appTopic, broker.Origin{}); err != nil {
			t.Error(err)
		}
	})
	if n > bound {
		t.Errorf("%v allocations; the bound is %d", n, bound)
	}
}
