package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestMatchNotes_decodes_each_ledger_once(t *testing.T) {
	const partitions, notesEach = 2, 100
	n := names{ns: DefaultNamespace}
	hold := n.topicOfQueue("orders/billing", holdTopic)
	capture := &broker.Capture{ID: "4f5f372d06f637e425400e6bb0e1eb9f", Attempt: 1, Origin: broker.Origin{Queue: "orders/billing"}}
	headers := record{}.withCapture(capture).headers
	var notes []note
	for p := range int32(partitions) {
		for offset := range int64(notesEach) {
			at := recordPosition{partitionID{"orders", p}, offset}
			notes = append(notes, note{kind: noteHold, recordPosition: at, raw: &kgo.Record{Headers: headers}})
		}
	}

	// All noted records of partition 0 are open, and none of partition 1.
	allocations := func(open int64) float64 {
		commits := kadm.OffsetResponses{"orders": {}}
		for p := range int32(partitions) {
			first := int64(p) * notesEach
			l := ledger{next: first + open}
			for i := range open {
				l.open = append(l.open, openRecord{offset: first + i, delivered: true})
			}
			at, metadata := l.encode(maxMetadata)
			commits["orders"][p] = kadm.OffsetResponse{Offset: kadm.Offset{At: at, Metadata: metadata}}
		}
		return testing.AllocsPerRun(5, func() {
			found, settled, err := n.matchNotes(notes, hold, func(string) (sourceInfo, error) { return sourceInfo{commits: commits}, nil })
			if err != nil || len(found) != notesEach || len(settled) != notesEach {
				t.Fatalf("%d waiting, %d settled, error %v; want %d of each", len(found), len(settled), err, notesEach)
			}
		})
	}
	if small, large := allocations(notesEach), allocations(10*notesEach); large-small >= float64(len(notes)) {
		t.Errorf("%v allocations, and %v with ten times the ledger: each of %d notes pays for it", small, large, len(notes))
	}
}
