package failures

import (
	"context"
	"math"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/searchindex"
	"github.com/holdfast-mq/holdfast/triage"
)

// Before a parked Kafka record is replayed, the driver looks for later records of its key that have passed it. Those
// that the store has taken are gone from the broker, like the ones that have run. This file tells the two apart.

// storedKey is a record's key in one parked topic.
type storedKey struct {
	queueID int64
	key     string
}

// unsentRecords has the number of each stored record of a key that waits or was discarded.
type unsentRecords map[dlqformat.KafkaSource]int64

// failedBehind returns the store's answer for the later records of m's key. It reads each key once for a batch.
func (bp *batchPublisher) failedBehind(ctx context.Context, m storedMessage) queues.FailedBehindFunc {
	if !bp.sender.fromStore() {
		return nil
	}
	key := storedKey{m.queueID, triage.Origin(m.Stored).Key}
	return func(at dlqformat.KafkaSource) (bool, error) {
		if bp.unsent[key] == nil {
			err := bp.db.read(ctx, "reading the records of a key", func(t *tx) error {
				bp.unsent[key] = loadUnsent(t, key)
				return nil
			})
			if err != nil {
				delete(bp.unsent, key)
				return false, err
			}
		}
		return bp.unsent[key][at] > m.seq, nil
	}
}

func loadUnsent(t *tx, key storedKey) unsentRecords {
	const noUpperBound = math.MaxInt64
	withKey, _ := lookUpTerms(t, []searchindex.Term{searchindex.Field("key", key.key)}, noUpperBound, allSegments)
	slices.Reverse(withKey)
	found := unsentRecords{}
	for some := range slices.Chunk(withKey, batchLimits.Messages) {
		numbers := map[int64]int64{}
		for _, s := range loadStates(t, some) {
			switch s.state {
			case Waiting:
				numbers[s.seq] = s.seq
			case Discarded: // it will never run, so it is behind all others
				numbers[s.seq] = noUpperBound
			}
		}
		var seq, place int64
		var encoded []byte
		where, args := t.seqIn(some)
		t.Each(`SELECT seq, place, envelope FROM {messages} WHERE `+where, args, sqlArgs{&seq, &place, &encoded}, func() {
			if place == key.queueID && numbers[seq] != 0 {
				at := dlqformat.KafkaPosition(decodeEnvelope(encoded, nil).Message.Headers)
				found[at] = max(found[at], numbers[seq])
			}
		})
	}
	return found
}
