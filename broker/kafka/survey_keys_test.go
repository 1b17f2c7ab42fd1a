package kafka

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

func failedAt(offset int64, key string, due time.Time) waitingInPlace {
	return waitingInPlace{
		note: note{recordPosition: recordPosition{partitionID{"orders", 0}, offset}}, due: due,
		failure: &failure{capture: &broker.Capture{Origin: broker.Origin{Key: keyText([]byte(key))}}},
	}
}

func TestBlockedKeys_excuse_only_what_waits_for_a_failed_record(t *testing.T) {
	const binaryKey = "\xff\x00"
	now := time.Now()
	for name, c := range map[string]struct {
		due        time.Time
		deliveries int
		hasMembers bool
		isKept     bool
		behind     int64
	}{
		"it waits":                       {due: now.Add(time.Hour), hasMembers: true, behind: 502},
		"it waits through a deploy":      {due: now.Add(time.Hour), behind: 502},
		"it is being tried":              {due: now.Add(-time.Hour), deliveries: 1, hasMembers: true, behind: 502},
		"it waits in the consumer":       {due: now.Add(time.Hour), deliveries: 1, hasMembers: true, isKept: true, behind: 1},
		"it is overdue in the consumer":  {due: now.Add(-time.Hour), deliveries: 1, hasMembers: true, isKept: true},
		"nobody tries it":                {due: now.Add(-time.Hour), hasMembers: true},
		"its consumer died while trying": {due: now.Add(-time.Hour), deliveries: 1},
	} {
		p := &partitionLog{ledger: ledger{
			next:  2000,
			open:  []openRecord{{3, 0, false}, {10, c.deliveries, true}, {11, 0, true}, {12, 0, false}, {1999, 1, true}},
			tails: []keyTail{{keyHash([]byte(binaryKey)), 13, 500}, {keyHash([]byte("slow")), 20, 70}},
		}}
		p.topic, p.kind = "orders", appTopic
		failed := failedAt(10, binaryKey, c.due)
		failed.isKept = c.isKept
		keys := newBlockedKeys(p, []waitingInPlace{failed}, c.hasMembers, now)
		keys.passLedger(p)
		if left := p.ledger.countInTails(); keys.behind != c.behind || left+keys.behind < 570 || left < 70 {
			t.Errorf("%s: %d are behind the key, and %d in other tails", name, keys.behind, left)
		}
	}
}

func TestLedger_shows_progress_while_its_offset_stands(t *testing.T) {
	l := ledger{next: 100, open: []openRecord{{0, 0, true}, {50, 1, true}, {60, 0, true}}, tails: []keyTail{{keyHash([]byte("slow")), 20, 5}}}
	for _, c := range []struct {
		head partitionHead
		want bool
	}{
		{partitionHead{offset: 40}, true},
		{partitionHead{offset: 60}, true}, // it has failed meanwhile
		{partitionHead{offset: 10, key: "slow", wasPassedOver: true}, true},
		{partitionHead{offset: 20, key: "slow", wasPassedOver: true}, false},
		{partitionHead{offset: 60, wasPassedOver: true}, false},
		{partitionHead{offset: 50}, false},
		{partitionHead{offset: 100}, false},
	} {
		if l.isPast(c.head) != c.want {
			t.Errorf("%+v: want %v", c.head, c.want)
		}
	}
}
