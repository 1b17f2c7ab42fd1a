package failures

import (
	"context"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
)

// An older release knows none of these counters. So they also show what it has done after a rollback.
const (
	counterIndexed        = "indexed"         // follows counterGrouped
	counterIndexedHidings = "indexed_hidings" // follows counterHideChanges
	counterKeepsGroups    = "keeps_groups"    // 1 if the reread only renews the index and the masks
	counterUnmaskedPlans  = "unmasked_plans"  // the last plan whose notes may have hidden values
)

// indexedByOlderRelease reports whether the index may have hidden values, or lack those that Holdfast now decodes.
func (t *tx) indexedByOlderRelease() bool {
	return t.Counters[counterIndexed] != t.Counters[counterGrouped] || t.Counters[counterIndexedHidings] != t.Counters[counterHideChanges]
}

func (t *tx) rereading() bool { return t.Counters[counterReread] < t.Counters[counterRereadTo] }

// mayBeUnmasked reports whether readers must distrust the index, and the errors that are stored beside the messages.
func (t *tx) mayBeUnmasked() bool { return t.rereading() || t.indexedByOlderRelease() }

// startReindex is a reread that moves no message, unless one that does is under way.
func startReindex(t *tx) {
	if !t.rereading() {
		t.SetCounter(counterKeepsGroups, 1)
	}
	t.SetCounter(counterReread, 0)
	t.SetCounter(counterRereadTo, t.Counters[counterGrouped])
	t.SetCounter(counterIndexed, t.Counters[counterGrouped])
	t.SetCounter(counterIndexedHidings, t.Counters[counterHideChanges])
	t.SetCounter(counterUnmaskedPlans, t.Counters["plans"])
}

func reindexAfterUpgrade(ctx context.Context, db database) error {
	return db.write(ctx, "starting to index again", func(t *tx) error {
		if t.indexedByOlderRelease() {
			startReindex(t)
		}
		return nil
	})
}

// renewFacts skips the messages that were removed meanwhile.
func renewFacts(t *tx, parsed []*parsedMessage) {
	bySeq, seqs := indexBySeq(parsed)
	var there []*parsedMessage
	for _, seq := range failuredb.Delete[int64](t.Tx, "facts", "seq", `seq = ANY($1)`, seqs) {
		there = append(there, bySeq[seq])
	}
	insertFacts(t, there)
}
