package kafka

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestTombstoneRetention(t *testing.T) {
	for _, c := range []struct {
		policy, ms, lag string
		want            time.Duration
	}{
		{"delete", "1000", "0", 0},
		{"compact", "1000", "0", time.Second},
		{"compact", "1000", "60000", time.Minute},
		{"compact,delete", "0", "0", time.Millisecond},
		{"compact", "", "0", defaultTombstoneRetention},
		{"compact", "9223372036854775807", "0", maxDelay},
	} {
		if got := tombstoneRetentionOf(map[string]string{settingCleanup: c.policy, settingTombstoneRetention: c.ms, settingCompactionLag: c.lag}); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestPages_release_a_blocker_whose_body_was_neither_kept_nor_found(t *testing.T) {
	p := newPartition(partitionID{}, appTopic, ledger{next: 2})
	var keys []*pagedKey
	for offset, key := range []string{"kept", "beyond the budget"} {
		e := &entry{openRecord: openRecord{offset: int64(offset)}, failure: anyFailure(key), isParkedByHand: true}
		e.raw = &kgo.Record{Offset: e.offset, Key: []byte(key), Value: make([]byte, 1000)}
		p.paged.addFailed(e, 2000)
		keys = append(keys, &pagedKey{hash: e.tailHash(), open: []openRecord{e.openRecord}})
	}
	for _, k := range keys {
		p.takeBack(k, k.open, nil, func(r *kgo.Record) string { return string(r.Key) })
	}
	if len(p.waiting) != 1 || len(p.waiting[0].raw.Value) != 1000 || len(p.blockers) != 1 || p.vanished != 1 || p.paged.bodyBytes != 0 {
		t.Errorf("%d wait, %d block, %d have vanished, and %d bytes are kept", len(p.waiting), len(p.blockers), p.vanished, p.paged.bodyBytes)
	}
}
