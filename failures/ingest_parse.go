package failures

import (
	"context"
	"sync"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/rules/searchindex"
)

// Ingest stores messages as they are. This file is the step after it, which parses them, puts each into a group, and
// adds it to the search index. It goes through the message numbers in batches, and a counter records how far it has
// got. A "reread" parses old messages again in the same way, with a counter of its own.

// CatchUp groups and indexes messages until none is left. A [Server] does this by itself. It is a step of its own, so
// that a message that is slow to parse does not keep its batch on the broker.
func (s *Store) CatchUp(ctx context.Context) error { return s.catchUp(ctx, func() {}) }

// catchUp calls afterBatch whenever it has written a batch.
func (s *Store) catchUp(ctx context.Context, afterBatch func()) error {
	for {
		hadNew, err := groupBatches(ctx, s.db, counterGrouped, counterArrived, afterBatch)
		if err != nil {
			return err
		}
		hadOld, err := groupBatches(ctx, s.db, counterReread, counterRereadTo, afterBatch)
		if err != nil {
			return err
		}
		if !hadNew && !hadOld {
			return nil
		}
	}
}

// batchesPerTurn is how many batches of new messages are grouped before a reread gets its turn, and the other way
// round.
const batchesPerTurn = 16

// groupBatches groups up to [batchesPerTurn] batches, and reports whether there was something to do. The counter named
// cursorCounter has the number that was reached, and endCounter the last number to group. It parses the next batch
// while the database writes this one.
func groupBatches(ctx context.Context, db database, cursorCounter, endCounter string, afterBatch func()) (hadWork bool, _ error) {
	batch, err := parseBatch(ctx, db, cursorCounter, endCounter, 0)
	hadWork = batch != nil
	for n := 1; batch != nil && err == nil; n++ {
		var next *parsedBatch
		var parsing sync.WaitGroup
		if batch.more && n < batchesPerTurn {
			parsing.Go(func() { next, err = parseBatch(ctx, db, cursorCounter, endCounter, batch.upTo) })
		}
		saved, saveErr := batch.save(ctx, db, cursorCounter)
		if saveErr == nil {
			afterBatch()
			saveErr = mergeSegments(ctx, db) // each batch adds a segment to the search index
		}
		parsing.Wait()
		if saveErr != nil || !saved {
			return true, saveErr
		}
		batch = next
	}
	return hadWork, err
}

// parsedBatch is the messages with the numbers from after+1 to upTo, and their part of the search index.
type parsedBatch struct {
	after, upTo int64
	more        bool  // other messages follow
	hideChanges int64 // the version of the rules for hiding (counterHideChanges) by which they were masked
	messages    []*parsedMessage
	pages       []searchindex.Page
}

var postingsPool = sync.Pool{New: func() any { return new(searchindex.Postings) }}

// parseBatch reads and indexes the next batch. The two counters are as in [groupBatches]. If the previous batch is not
// saved yet, after is its last number, and otherwise 0. parseBatch returns nil if no message is left.
func parseBatch(ctx context.Context, db database, cursorCounter, endCounter string, after int64) (b *parsedBatch, err error) {
	var messages []storedMessage
	var rules redact.Rules
	err = db.read(ctx, "reading messages", func(t *tx) error {
		after = max(after, t.Counters[cursorCounter])
		if seqs := seqRange(after, t.Counters[endCounter]); len(seqs) > 0 {
			var rest []int64
			messages, rest = loadBatch(t, seqs)
			upTo := after + int64(len(seqs)-len(rest))
			b = &parsedBatch{after: after, upTo: upTo, more: upTo < t.Counters[endCounter], hideChanges: t.Counters[counterHideChanges]}
			rules = loadPolicy(t).Hide.rules()
		}
		return nil
	})
	if err != nil || b == nil {
		return nil, err
	}
	postings := postingsPool.Get().(*searchindex.Postings)
	defer postingsPool.Put(postings)
	postings.Reset()
	b.messages = parseMessages(messages)
	for _, m := range b.messages {
		m.index(postings, rules)
	}
	b.pages = postings.Pages()
	return b, nil
}

// save stores the batch, and advances cursorCounter. It does nothing if another server was faster, or if the rules for
// hiding have changed since the batch was parsed.
func (b *parsedBatch) save(ctx context.Context, db database, cursorCounter string) (saved bool, err error) {
	err = db.write(ctx, "grouping messages", func(t *tx) error {
		saved = t.Counters[cursorCounter] == b.after && t.Counters[counterHideChanges] == b.hideChanges
		if !saved {
			return nil
		}
		switch {
		case cursorCounter == counterGrouped: // new messages
			groupMessages(t, b.messages)
		case t.Counters[counterRereadKeepsGroups] == 1: // a reread that moves no message to another group
			renewFacts(t, b.messages)
		default: // a full reread
			secretQuotes := quotesOfSecrets(t, b.messages)
			regroupMessages(t, b.messages)
			if len(secretQuotes) > 0 {
				forgetQuotes(t, secretQuotes)
			}
		}
		isReread := cursorCounter == counterReread
		maskGroups(t, b.messages, isReread)
		saveSegment(t, indexSegment{first: b.after + 1, last: b.upTo, messages: int64(len(b.messages))}, b.pages)
		t.SetCounter(cursorCounter, b.upTo)
		return nil
	})
	return saved, err
}

// insertFacts adds the messages to the table facts, which has what lists show. They must have been masked.
func insertFacts(t *tx, parsed []*parsedMessage) {
	rows := make([]sqlArgs, len(parsed))
	for i, m := range parsed {
		e := &m.entry
		rows[i] = sqlArgs{
			m.seq, microsOf(m.arrivedAt), microsOf(m.failedAt), microsOf(m.firstFailedAt()), e.Attempt, e.Size, m.maybeDuplicate,
			sanitize(m.id(), maxLine), sanitize(m.messageType(), maxName), sanitize(e.Host, maxName), sanitize(e.Release, maxName), m.masked.line,
		}
	}
	t.Insert("facts", []string{"seq", "arrived_at", "failed_at", "first_failed_at", "attempts", "size", "twice", "id", "type", "host", "version", "error"}, rows)
}

// groupMessages gives new messages a group and a state. It also records what they show besides: that a consumer's brake
// has acted, or that a replayed copy has failed again.
func groupMessages(t *tx, parsed []*parsedMessage) {
	grouper := newMessageGrouper(t, parsed)
	change := bucketCounts{}
	grouper.joinSimilarTitles(parsed)
	rows := make([]sqlArgs, len(parsed))
	brakes := brakeSigns{}
	for i, m := range parsed {
		b := grouper.binFor(m)
		brakes.add(grouper, b, m)
		grouper.add(b, m)
		change[stateBucket{b.id, Waiting}]++
		rows[i] = sqlArgs{m.seq, microsOf(t.Now), b.id, 0, string(Waiting)} // no plan has changed it yet
	}
	insertFacts(t, parsed)
	t.Insert("states", []string{"seq", "changed_at", "bin", "plan_id", "state"}, rows)
	grouper.save()
	brakes.save(t)
	change.apply(t)
	recordOutcomes(t, outcomesFromArrivals(t, parsed))
}

// regroupMessages moves messages into the groups to which they belong now. It returns the ids of the groups that have
// gained a message.
func regroupMessages(t *tx, parsed []*parsedMessage) (groups []string) {
	bySeq, seqs := indexBySeq(parsed)
	grouper := newMessageGrouper(t, parsed)
	change := bucketCounts{}
	moved := map[int64][]int64{} // the numbers of the messages, by their new bin
	states := loadStates(t, seqs)
	grouper.keepOldGroups(bySeq, states)
	grouper.joinSimilarTitles(parsed)
	for _, state := range states {
		m := bySeq[state.seq]
		b := grouper.binFor(m)
		if b.id != state.bin {
			grouper.add(b, m)
			grouper.addToHistograms(state.bin, m, -1)
			change[state.stateBucket]--
			change[stateBucket{b.id, state.state}]++
			moved[b.id] = append(moved[b.id], state.seq)
		}
	}
	for bin, seqs := range moved {
		t.Exec(`UPDATE {states} SET bin = $1 WHERE seq = ANY($2)`, bin, seqs)
	}
	renewFacts(t, parsed)
	grouper.save()
	change.apply(t)
	for b := range grouper.dirtyBins {
		groups = append(groups, b.group)
	}
	return groups
}

// renewFacts replaces the rows of messages in the table facts. It skips those that were removed meanwhile.
func renewFacts(t *tx, parsed []*parsedMessage) {
	bySeq, seqs := indexBySeq(parsed)
	var remaining []*parsedMessage
	for _, seq := range failuredb.Delete[int64](t.Tx, "facts", "seq", `seq = ANY($1)`, seqs) {
		remaining = append(remaining, bySeq[seq])
	}
	insertFacts(t, remaining)
}

// A reread parses the stored messages again, as when the rules for hiding have changed. It only sets two counters, the
// number reached and the last number, and [Store.CatchUp] does the work. Until it has finished, the search index and
// the stored errors may still have hidden values.

// Reread has all messages read again, so that a newer Holdfast applies its rules to them.
// Their states stay. [Store.CatchUp] does the work.
func (s *Store) Reread(ctx context.Context, by Act) error {
	return by.transact(ctx, s.db, "starting to read again", func(t *tx) error {
		startReread(t, by)
		return nil
	})
}

// startReread has all messages indexed and grouped again.
func startReread(t *tx, by Act) {
	startReindex(t)
	t.SetCounter(counterRereadKeepsGroups, 0)
	by.audit(t, Event{Action: "reread started", Count: t.Counters[counterGrouped] - t.Counters[counterRemoved]})
}

// startReindex starts a reindex: a reread that renews the search index and the masks, but moves no message to another
// group. If a full reread is under way, that starts again instead.
func startReindex(t *tx) {
	if !t.rereading() {
		t.SetCounter(counterRereadKeepsGroups, 1)
	}
	t.SetCounter(counterReread, 0)
	t.SetCounter(counterRereadTo, t.Counters[counterGrouped])
	t.SetCounter(counterUnmaskedPlans, t.Counters["plans"]) // the id of the newest plan
}

const (
	counterRereadKeepsGroups = "keeps_groups"   // 1 if the reread is only a reindex: see [startReindex]
	counterUnmaskedPlans     = "unmasked_plans" // the last plan whose notes may have hidden values
)

// rereading reports whether a reread is under way. Readers must then distrust the index, and the errors that are stored
// beside the messages.
func (t *tx) rereading() bool { return t.Counters[counterReread] < t.Counters[counterRereadTo] }
