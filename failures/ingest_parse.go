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

// Ingest stores messages as they are. This file is the step after it, which parses them, puts each into a group, and
// adds it to the search index. It goes through the numbers in batches, and a counter records how far it has got. A
// reread goes through old messages in the same way, with a counter of its own: see ingest_reread.go.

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
	t.SetCounter(counterKeepsGroups, 0)
	by.audit(t, Event{Action: "reread started", Count: t.Counters[counterGrouped] - t.Counters[counterRemoved]})
}

// batchesPerTurn is how many batches of new messages are grouped before a reread gets its turn, and the other way
// round.
const batchesPerTurn = 16

// groupBatches groups up to [batchesPerTurn] batches, and reports whether there was something to do. cursor and end
// name two counters: the number that was reached, and the last number to group. It parses the next batch while the
// database writes this one.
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

// parsedBatch is the messages with the numbers from after+1 to upTo, and their part of the search index.
type parsedBatch struct {
	after, upTo int64
	more        bool  // other messages follow
	hideChanges int64 // counterHideChanges when the messages were masked for the index
	messages    []*parsedMessage
	pages       []searchindex.Page
}

var postingsPool = sync.Pool{New: func() any { return new(searchindex.Postings) }}

// parseBatch reads and indexes the next batch, which begins above both the counter cursor and the number after. It
// returns nil if no message is left. It also starts a reindex if an older release has grouped messages.
func parseBatch(ctx context.Context, db database, cursor, end string, after int64) (b *parsedBatch, err error) {
	var messages []storedMessage
	var rules redact.Rules
	var needsReindex bool
	err = db.read(ctx, "reading messages", func(t *tx) error {
		needsReindex = t.indexedByOlderRelease()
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
	if err == nil && needsReindex {
		err = reindexAfterUpgrade(ctx, db)
	}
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

// save stores the batch, and moves the counter cursor. It does nothing if another server was faster, or if the rules
// for hiding have changed since the batch was parsed.
func (b *parsedBatch) save(ctx context.Context, db database, cursor string) (saved bool, err error) {
	err = db.write(ctx, "grouping messages", func(t *tx) error {
		saved = t.Counters[cursor] == b.after && t.Counters[counterHideChanges] == b.hideChanges
		if !saved {
			return nil
		}
		switch {
		case cursor == counterGrouped: // new messages
			groupMessages(t, b.messages)
			if t.Counters[counterIndexed] == b.after { // otherwise the gap must stay: see [tx.indexedByOlderRelease]
				t.SetCounter(counterIndexed, b.upTo)
			}
		case t.Counters[counterKeepsGroups] == 1: // a reindex
			renewFacts(t, b.messages)
		default: // a full reread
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
	errorText string               // unmasked; see [failureToGroup]
	reading   *fingerprint.Reading // the parsed errorText, shared by the messages of a batch that have the same
	group     fingerprint.Group    // the group of its error; a join or a split may list the message under another

	// failedAt equals arrivedAt if the message does not say when it failed. Otherwise it is made to be earlier, so that
	// the two cases can be told apart.
	failedAt time.Time

	libraryID string      // the id that its library has given it, such as that of a Celery task
	masked    maskedError // set by [parsedMessage.mask]

	keptInOldGroup bool // group is that of older grouping rules: see [messageGrouper.keepOldGroups]
}

func parseMessages(messages []storedMessage) []*parsedMessage {
	all := make([]*parsedMessage, len(messages))
	readings := map[string]*fingerprint.Reading{}
	for i, m := range messages {
		parsed := &parsedMessage{
			storedMessage: m, entry: triage.NewEntry(m.Stored, triage.Detail{NoGroup: true}),
			errorText: failureToGroup(m.Stored), failedAt: m.arrivedAt,
		}
		parsed.reading = readings[parsed.errorText]
		if parsed.reading == nil {
			parsed.reading = fingerprint.Read(parsed.errorText)
			readings[parsed.errorText] = parsed.reading
		}
		parsed.group = parsed.reading.Group(currentRules)
		parsed.entry.Group = parsed.group.ID
		if at := parsed.entry.FailedAt; at.Unix() > 0 {
			parsed.failedAt = slices.MinFunc([]time.Time{at, m.arrivedAt.Add(-time.Microsecond)}, time.Time.Compare)
		}
		if parsed.entry.Library != "" {
			parsed.libraryID = triage.LibraryID(m.Stored)
		}
		all[i] = parsed
	}
	return all
}

func indexBySeq(parsed []*parsedMessage) (bySeq map[int64]*parsedMessage, seqs []int64) {
	bySeq = make(map[int64]*parsedMessage, len(parsed))
	for _, m := range parsed {
		bySeq[m.seq] = m
		seqs = append(seqs, m.seq)
	}
	return bySeq, seqs
}

// id prefers the library's id, which a message has before and after a replay.
func (m *parsedMessage) id() string { return cmp.Or(m.libraryID, m.entry.ID, m.entry.MessageID) }

func (m *parsedMessage) messageType() string { return cmp.Or(m.entry.Task, m.entry.MessageType) }

func (m *parsedMessage) reason() string { return filter.ReasonOf(m.Stored, m.entry.Reason) }

func (m *parsedMessage) undated() bool { return m.failedAt.Equal(m.arrivedAt) }

// firstFailedAt is zero if the message does not say.
func (m *parsedMessage) firstFailedAt() time.Time {
	return cmp.Or(m.entry.FirstFailedAt, m.entry.FailedAt, m.entry.Timestamp)
}

// beganAt returns when the message first had its present error. That is its first attempt, if that had the same error,
// was not long before, and no replay came between. Otherwise it is failedAt.
func (m *parsedMessage) beganAt() time.Time {
	const longest = day / 2 // a group counts as new for a day from this time, and should still be new when it appears
	c := m.Capture
	if c == nil {
		return m.failedAt
	}
	beganShortlyBefore := c.FirstFailedAt.Before(m.failedAt) && m.failedAt.Sub(c.FirstFailedAt) <= longest
	if !beganShortlyBefore || triage.ReplayID(m.Stored) != "" {
		return m.failedAt
	}
	// The headers have the first error in a shorter form, so shorten the last one alike before comparing their groups.
	if c.FirstError != c.Error && fingerprint.ID(c.FirstError) != fingerprint.ID(broker.CutText(fingerprint.CauseWithin(c.Error, maxLine), maxLine)) {
		return m.failedAt
	}
	return c.FirstFailedAt
}

// beganBefore reports whether the message had its present error before a time.
func (m *parsedMessage) beganBefore(at time.Time) bool {
	if m.failedAt.Before(at) {
		return true
	}
	return m.firstFailedAt().Before(at) && m.beganAt().Before(at)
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
	grouper.findPatterns(parsed)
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
	grouper.findPatterns(parsed)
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

// These counters track whether the search index and the stored errors are masked by the present rules. An older release
// knows none of them. So if one of the first two falls behind the counter that it follows, such a release has been at
// work, before an upgrade or after a rollback.
const (
	counterIndexed        = "indexed"         // follows counterGrouped
	counterIndexedHidings = "indexed_hidings" // follows counterHideChanges
	counterKeepsGroups    = "keeps_groups"    // 1 if the reread is only a reindex: see [startReindex]
	counterUnmaskedPlans  = "unmasked_plans"  // the last plan whose notes may have hidden values
)

// indexedByOlderRelease reports whether an older release has grouped messages, or changed what is hidden. The index may
// then have hidden values, or lack words of bodies that Holdfast now decodes.
func (t *tx) indexedByOlderRelease() bool {
	return t.Counters[counterIndexed] != t.Counters[counterGrouped] || t.Counters[counterIndexedHidings] != t.Counters[counterHideChanges]
}

func (t *tx) rereading() bool { return t.Counters[counterReread] < t.Counters[counterRereadTo] }

// mayBeUnmasked reports whether readers must distrust the index, and the errors that are stored beside the messages.
func (t *tx) mayBeUnmasked() bool { return t.rereading() || t.indexedByOlderRelease() }

// startReindex starts a reindex: a reread that renews the search index and the masks, but moves no message to another
// group. If a full reread is under way, that starts again instead.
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

// renewFacts replaces the rows of messages in the table facts. It skips those that were removed meanwhile.
func renewFacts(t *tx, parsed []*parsedMessage) {
	bySeq, seqs := indexBySeq(parsed)
	var remaining []*parsedMessage
	for _, seq := range failuredb.Delete[int64](t.Tx, "facts", "seq", `seq = ANY($1)`, seqs) {
		remaining = append(remaining, bySeq[seq])
	}
	insertFacts(t, remaining)
}
