package kafka

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestPartition_is_blocked_by_keys_only_without_room_for_another(t *testing.T) {
	for name, c := range map[string]struct {
		blocked, free      int
		isBufferFull, want bool
	}{
		"a full ledger":                {blocked: 2000, free: 1, want: true},
		"a full buffer":                {blocked: 10, isBufferFull: true, want: true},
		"a few blocked keys":           {blocked: 10},
		"another key is within reach":  {blocked: 1000, free: 1, isBufferFull: true},
		"a backlog without such a key": {free: 2000, isBufferFull: true},
	} {
		p := newPartition(partitionID{}, appTopic, ledger{})
		for i := range c.blocked + c.free {
			p.add(&kgo.Record{Offset: int64(i)}, fmt.Sprint(i), time.Time{})
		}
		p.isBufferFull = c.isBufferFull
		if p.isBlockedByKeys(ledgerRoom(maxMetadata), func(e *entry) bool { return e.offset < int64(c.blocked) }) != c.want {
			t.Errorf("%s: want %v", name, c.want)
		}
	}
}
