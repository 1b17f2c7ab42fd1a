package kafka

import (
	"testing"
	"time"
)

func TestCommitter_renews_the_offsets_of_idle_partitions_every_few_hours(t *testing.T) {
	p := newPartition(partitionID{}, appTopic, ledger{})
	s := &session{}
	s.assigned.set([]*partition{p})
	began := time.Now()
	c := &committer{session: s, renewedAt: began}
	renewals := 0
	for minute := range time.Duration(24*60 + 1) {
		p.changed = false
		if c.renewOffsets(began.Add(minute * time.Minute)); p.changed {
			renewals++
		}
	}
	if renewals != 8 {
		t.Errorf("%d commits in a day", renewals)
	}
}
