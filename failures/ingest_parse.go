package failures

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/searchindex"
	"github.com/holdfast-mq/holdfast/triage"
)

// CatchUp groups and indexes messages until none is unread. A [Server] does this by itself.
// It is a step of its own, so that a message that is hard to read never holds up a broker.
func (s *Store) CatchUp(ctx context.Context) error { return s.catchUp(ctx, func() {}) }

// catchUp calls afterBatch whenever it has written a batch.
func (s *Store) catchUp(ctx context.Context, afterBatch func()) error {
	for {
		fresh, err := groupBatches(ctx, s.db, counterGrouped, counterArrived, afterBatch)
		if err != nil {
			return err
		}
		old, err := groupBatches(ctx, s.db, counterReread, counterRereadTo, afterBatch)
		if err != nil || !fresh && !old {
			return err
		}
	}
}

// Reread has all messages read again, so that a newer Holdfast applies its rules to them.
// Their states stay. [Store.CatchUp] does the work.
func (s *Store) Reread(ctx context.Context, by Act) error {
	return by.transact(ctx, s.db, "starting to read again", func(t *tx) error {
		startReread(t, by)
		return nil
	})
}

func startReread(t *tx, by Act) {
	startReindex(t)
	t.SetCounter(counterKeepsGroups, 0)
	by.audit(t, Event{Action: "reread started", Count: t.Counters[counterGrouped] - t.Counters[counterRemoved]})
}

// batchesPerTurn is how long new messages and a reread wait for each other.
const batchesPerTurn = 16

// groupBatches moves one counter towards another, and reports whether there was something to do. It parses the next
// batch while the database writes this one.
func groupBatches(ctx context.Context, db database, cursor, end string, afterBatch func()) (bool, error) {
	batch, err := parseBatch(ctx, db, cursor, end, 0)
	found := batch != nil
	for n := 1; batch != nil && err == nil; n++ {
		var next *parsedBatch
		var parsing sync.WaitGroup
		if batch.more && n < batchesPerTurn {
			parsing.Go(func() { next, err = parseBatch(ctx, db, cursor, end, batch.upTo) })
		}
		saved, saveErr := batch.save(ctx, db, cursor)
		if saveErr == nil {
			afterBatch()
			saveErr = mergeSegments(ctx, db)
		}
		parsing.Wait()
		if saveErr != nil || !saved {
			return true, saveErr
		}
		batch = next
	}
	return found, err
}

// parsedBatch is the messages after one number and up to another, with their index.
type parsedBatch struct {
	after, upTo int64
	more        bool  // other messages follow
	hideChanges int64 // when it was indexed
	messages    []*parsedMessage
	pages       []searchindex.Page
}

var postingsPool = sync.Pool{New: func() any { return new(searchindex.Postings) }}

// parseBatch reads the messages that follow both the cursor and after. It returns nil if there are none.
func parseBatch(ctx context.Context, db database, cursor, end string, after int64) (b *parsedBatch, err error) {
	var messages []storedMessage
	var rules redact.Rules
	var upgraded bool
	err = db.read(ctx, "reading messages", func(t *tx) error {
		upgraded = t.indexedByOlderRelease()
		after = max(after, t.Counters[cursor])
		if seqs := seqRange(after, t.Counters[end]); len(seqs) > 0 {
			var rest []int64
			messages, rest = loadBatch(t, seqs)
			upTo := after + int64(len(seqs)-len(rest))
			b = &parsedBatch{after: after, upTo: upTo, more: upTo < t.Counters[end], hideChanges: t.Counters[counterHideChanges]}
			rules = loadPolicy(t).Hide.rules()
		}
		return nil
	})
	if err == nil && upgraded {
		err = reindexAfterUpgrade(ctx, db)
	}
	if err != nil || b == nil {
		return nil, err
	}
	lists := postingsPool.Get().(*searchindex.Postings)
	defer postingsPool.Put(lists)
	lists.Reset()
	b.messages = parseMessages(messages)
	for _, r := range b.messages {
		r.index(lists, rules)
	}
	b.pages = lists.Pages()
	return b, nil
}

// save does nothing if another server was faster, or if the rules have changed.
func (b *parsedBatch) save(ctx context.Context, db database, cursor string) (saved bool, err error) {
	err = db.write(ctx, "grouping messages", func(t *tx) error {
		saved = t.Counters[cursor] == b.after && t.Counters[counterHideChanges] == b.hideChanges
		if !saved {
			return nil
		}
		switch {
		case cursor == counterGrouped:
			groupMessages(t, b.messages)
			if t.Counters[counterIndexed] == b.after {
				t.SetCounter(counterIndexed, b.upTo)
			}
		case t.Counters[counterKeepsGroups] == 1:
			renewFacts(t, b.messages)
		default:
			secrets := quotesOfSecrets(t, b.messages)
			regroupMessages(t, b.messages)
			if len(secrets) > 0 {
				forgetQuotes(t, secrets)
			}
		}
		maskGroups(t, b.messages, cursor == counterReread)
		saveSegment(t, indexSegment{first: b.after + 1, last: b.upTo, messages: int64(len(b.messages))}, b.pages)
		t.SetCounter(cursor, b.upTo)
		return nil
	})
	return saved, err
}

// parsedMessage is a stored message with the details of its failure, read from its headers and body.
type parsedMessage struct {
	storedMessage
	entry     triage.Entry
	errorText string
	reading   *fingerprint.Reading // of the unmasked error; shared by the messages of a batch that have the same
	group     fingerprint.Group
	failedAt  time.Time // before its arrival, or equal to that if the message does not say

	libraryID string
	masked    maskedError // set by mask

	keptInOldGroup bool // group is that of former rules
}

func parseMessages(messages []storedMessage) []*parsedMessage {
	all := make([]*parsedMessage, len(messages))
	readings := map[string]*fingerprint.Reading{}
	for i, m := range messages {
		r := &parsedMessage{storedMessage: m, entry: triage.NewEntry(m.Stored, triage.Detail{NoGroup: true}), errorText: failureToGroup(m.Stored), failedAt: m.arrivedAt}
		r.reading = readings[r.errorText]
		if r.reading == nil {
			r.reading = fingerprint.Read(r.errorText)
			readings[r.errorText] = r.reading
		}
		r.group = r.reading.Group(currentRules)
		r.entry.Group = r.group.ID
		if at := r.entry.FailedAt; at.Unix() > 0 {
			r.failedAt = slices.MinFunc([]time.Time{at, m.arrivedAt.Add(-time.Microsecond)}, time.Time.Compare)
		}
		if r.entry.Library != "" {
			r.libraryID = triage.LibraryID(m.Stored)
		}
		all[i] = r
	}
	return all
}

func indexBySeq(parsed []*parsedMessage) (bySeq map[int64]*parsedMessage, seqs []int64) {
	bySeq = make(map[int64]*parsedMessage, len(parsed))
	for _, r := range parsed {
		bySeq[r.seq] = r
		seqs = append(seqs, r.seq)
	}
	return bySeq, seqs
}

// id prefers the library's id, which a message has before and after a replay.
func (r *parsedMessage) id() string { return cmp.Or(r.libraryID, r.entry.ID, r.entry.MessageID) }

func (r *parsedMessage) messageType() string { return cmp.Or(r.entry.Task, r.entry.MessageType) }

func (r *parsedMessage) reason() string { return filter.ReasonOf(r.Stored, r.entry.Reason) }

func (r *parsedMessage) undated() bool { return r.failedAt.Equal(r.arrivedAt) }

// firstFailedAt is zero if the message does not say.
func (r *parsedMessage) firstFailedAt() time.Time {
	return cmp.Or(r.entry.FirstFailedAt, r.entry.FailedAt, r.entry.Timestamp)
}

// beganAt is when the message first had its present error. That is before its retries, but not before a replay.
func (r *parsedMessage) beganAt() time.Time {
	const longest = day / 2 // so that its group is still new
	c := r.Capture
	if c == nil || !c.FirstFailedAt.Before(r.failedAt) || r.failedAt.Sub(c.FirstFailedAt) > longest || triage.ReplayID(r.Stored) != "" {
		return r.failedAt
	}
	// The first error is kept in a shorter form.
	if c.FirstError != c.Error && fingerprint.ID(c.FirstError) != fingerprint.ID(broker.CutText(fingerprint.CauseWithin(c.Error, maxLine), maxLine)) {
		return r.failedAt
	}
	return c.FirstFailedAt
}

func insertFacts(t *tx, parsed []*parsedMessage) {
	rows := make([]sqlArgs, len(parsed))
	for i, r := range parsed {
		e := &r.entry
		rows[i] = sqlArgs{
			r.seq, microsOf(r.arrivedAt), microsOf(r.failedAt), microsOf(r.firstFailedAt()), e.Attempt, e.Size, r.maybeDuplicate,
			sanitize(r.id(), maxLine), sanitize(r.messageType(), maxName), sanitize(e.Host, maxName), sanitize(e.Release, maxName), r.masked.line,
		}
	}
	t.Insert("facts", []string{"seq", "arrived_at", "failed_at", "first_failed_at", "attempts", "size", "twice", "id", "type", "host", "version", "error"}, rows)
}

// groupMessages gives new messages a group and a state.
func groupMessages(t *tx, parsed []*parsedMessage) {
	grouper, change := newMessageGrouper(t, parsed), bucketCounts{}
	grouper.findPatterns(parsed)
	rows := make([]sqlArgs, len(parsed))
	brakes := brakeSigns{}
	for i, r := range parsed {
		b := grouper.binFor(r)
		brakes.add(grouper, b, r)
		grouper.add(b, r)
		change[stateBucket{b.id, Waiting}]++
		rows[i] = sqlArgs{r.seq, microsOf(t.Now), b.id, 0, string(Waiting)}
	}
	insertFacts(t, parsed)
	t.Insert("states", []string{"seq", "changed_at", "bin", "plan_id", "state"}, rows)
	grouper.save()
	brakes.save(t)
	change.apply(t)
	recordOutcomes(t, outcomesFromArrivals(t, parsed))
}

// regroupMessages moves messages into the groups to which they belong now, and returns those that have got some.
func regroupMessages(t *tx, parsed []*parsedMessage) (groups []string) {
	bySeq, seqs := indexBySeq(parsed)
	grouper, change, moved := newMessageGrouper(t, parsed), bucketCounts{}, map[int64][]int64{}
	states := loadStates(t, seqs)
	grouper.keepOldGroups(bySeq, states)
	grouper.findPatterns(parsed)
	for _, m := range states {
		r := bySeq[m.seq]
		if b := grouper.binFor(r); b.id != m.bin {
			grouper.add(b, r)
			grouper.addToHistograms(m.bin, r, -1)
			change[m.stateBucket]--
			change[stateBucket{b.id, m.state}]++
			moved[b.id] = append(moved[b.id], m.seq)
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
