package failures

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/searchindex"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
	"github.com/holdfast-mq/holdfast/triage"
)

// Messages finds stored messages.
type Messages struct{ db database }

// Summary is one line about a stored message.
type Summary struct {
	// Number names the message in the store. ID comes from its library, its failure headers or its producer. If the
	// message is replayed and fails again, it gets a new Number and keeps its ID.
	Number int64  `json:"number"`
	ID     string `json:"id,omitempty"`

	// ChangedAt is when the message got its State, and Plan is the plan that has set that, if any.
	State     State     `json:"state"`
	ChangedAt time.Time `json:"changed_at"`
	Plan      int64     `json:"plan,omitempty"`

	// Queue is the queue in which the message has failed, if that is known. Place is the parked or dead-letter queue
	// from which the store took it.
	Broker string `json:"broker"`
	Queue  string `json:"queue"`
	Place  string `json:"place"`

	Group       string    `json:"group"`
	Reason      string    `json:"reason"`
	Error       string    `json:"error"` // the line that names the cause
	MessageType string    `json:"message_type,omitempty"`
	Host        string    `json:"host,omitempty"`
	Release     string    `json:"release,omitempty"`
	Attempts    int64     `json:"attempts,omitempty"`
	Size        int       `json:"size"`
	FailedAt    time.Time `json:"failed_at"`
	ArrivedAt   time.Time `json:"arrived_at"`

	// Undated is true if the message does not say when it failed. FailedAt is then ArrivedAt.
	Undated bool `json:"undated,omitempty"`

	// MaybeTwice means that the broker redelivered the message, and that the store had an equal
	// one. Nobody knows whether they are one message or two.
	MaybeTwice bool `json:"maybe_twice,omitempty"`
}

// Paging asks for a page. From is the Next of the page before, and 0 for the first. Size is 1
// to 1,000; 0 means 50.
type Paging struct {
	From int64
	Size int
}

func (p Paging) size() int {
	const defaultSize, maxSize = 50, 1000
	if p.Size <= 0 {
		return defaultSize
	}
	return min(p.Size, maxSize)
}

// below returns the exclusive upper bound of the page's keys.
func (p Paging) below() int64 { return cmp.Or(p.From, math.MaxInt64) }

// Page is a part of a list. Next is 0 if it is the last.
type Page[T any] struct {
	Items []T
	Next  int64
}

// pageFrom makes a page from items. The caller fetches one item more than the page's size, which shows whether another
// page follows.
func pageFrom[T any](items []T, p Paging, key func(T) int64) Page[T] {
	if n := p.size(); len(items) > n {
		return Page[T]{items[:n], key(items[n-1])}
	}
	return Page[T]{Items: items}
}

// Found is a search result: a page of messages, with what the search could not see.
type Found struct {
	Page[Summary]

	// SearchedTo is set if the search ran out of time before the page was full. The search has covered the messages
	// that have arrived since that time, and Next continues it.
	SearchedTo time.Time

	// Unread is how many messages are stored, but cannot be found until a server has grouped and indexed them.
	Unread int64

	// UnreadableBodies is set if the filter has words or comparisons. It counts the bodies that could not be decoded in
	// the queues, groups and states that were searched, among the newest [MaxCounted] such bodies of the store.
	UnreadableBodies int64

	// Unchecked counts the messages that the filter could not judge, as far as the search got.
	Unchecked triage.Unchecked

	// LongBodies is true if words were not found, and some bodies are longer than [Searched].
	LongBodies bool
}

// List returns the messages that match, newest first.
func (ms Messages) List(ctx context.Context, f Filter, p Paging) (found Found, err error) {
	ctx, unjudged := unchecked.Collect(ctx)
	err = ms.db.read(ctx, "listing messages", func(t *tx) error {
		s, err := newReadingSearch(t, f)
		if err != nil {
			return err
		}
		if !s.matchesWholeBuckets() {
			s.reportProgress(ctx, t)
		}
		s.cursor = min(s.cursor, p.below())
		seqs := s.take(t, p.size()+1)
		found.Page = pageFrom(s.summaries(t, seqs), p, func(m Summary) int64 { return m.Number })
		found.Unread = t.Counters[counterArrived] - t.Counters[counterGrouped]
		if found.Next == 0 && !s.ended() { // the time has run out
			found.Next = s.cursor
			found.SearchedTo = timeOf(queryValue[int64](t, `SELECT arrived_at FROM {facts} WHERE seq >= $1 ORDER BY seq LIMIT 1`, s.cursor))
		}
		missedInIndex := len(found.Items) == 0 && s.usesIndex()
		if missedInIndex || s.root.Contains(readsValues) {
			long, _ := lookUpTerms(t, []searchindex.Term{truncatedBodyTerm}, math.MaxInt64, allSegments)
			found.LongBodies = len(long) > 0 && len(found.Items) == 0
		}
		found.UnreadableBodies = s.countUnreadable(t)
		found.Unchecked = triage.Unchecked(unjudged.Count())
		return nil
	})
	return found, err
}

// MaxCounted is where the store stops counting messages one by one.
const MaxCounted = 10_000

// Count is a number of messages. If More is true, there may be more.
type Count struct {
	N    int64 `json:"n"`
	More bool  `json:"more,omitempty"`
}

// Count counts the messages that match. The result is exact and immediate if the filter only
// names queues, places, brokers, groups, reasons, states and a recent upto. Otherwise it ends at [MaxCounted].
func (ms Messages) Count(ctx context.Context, f Filter) (c Count, err error) {
	err = ms.db.read(ctx, "counting messages", func(t *tx) error {
		s, err := newReadingSearch(t, f)
		if err == nil {
			s.reportProgress(ctx, t)
			c = s.count(t)
		}
		return err
	})
	return c, err
}

// Message is all that the store knows about a message.
type Message struct {
	Summary
	Stored *broker.Stored `json:"-"`

	// Earlier is the message whose replay has failed and became this one.
	Earlier int64 `json:"earlier,omitempty"`

	// Original is set if this is an edited copy that has failed. A replay starts from the message with that number.
	Original int64 `json:"original,omitempty"`

	// Edited is true if its Plan has sent an edited copy. Stored does not have that edit.
	Edited bool `json:"edited,omitempty"`

	// Twins are duplicates: other copies of this message from the same failure, as a crash can leave them.
	Twins []int64 `json:"twins,omitempty"`

	// Items has its entry in each plan that has selected it. History has the events of the audit log about the message
	// and those plans. Both begin with the newest.
	Items   []Item  `json:"items,omitempty"`
	History []Event `json:"history,omitempty"`
}

// Get returns the message with this number.
func (ms Messages) Get(ctx context.Context, number int64) (m Message, err error) {
	err = ms.db.read(ctx, "reading a message", func(t *tx) error {
		loaded := parseMessages(loadMessages(t, []int64{number}))
		if len(loaded) == 0 {
			return messageNotFound(t, number)
		}
		summary, sameID, err := findWithSameID(t, loaded[0])
		if err != nil {
			return err
		}
		m = Message{Summary: summary, Stored: loaded[0].Stored, Items: itemsOf(t, number)}
		// Leave out the plans that the caller may not see.
		m.Items = slices.DeleteFunc(m.Items, func(i Item) bool { return !t.scope.hasEvent(t, loadedEvent{Event: Event{Plan: i.Plan}}) })
		m.Edited = sentEdited(t, loadStates(t, []int64{number}))[number]
		m.Original = originalNumber(t, loaded[0].storedMessage)
		m.findRelated(t, loaded[0], sameID)
		var plans []int64
		for _, item := range m.Items {
			plans = append(plans, item.Plan)
		}
		m.History = queryEvents(t, `seq IN (SELECT seq FROM {audit} WHERE plan_id = ANY($1) UNION SELECT seq FROM {audit} WHERE message = $2) ORDER BY seq DESC`, plans, number)
		return nil
	})
	return m, err
}

// findWithSameID returns the summary of a message, and the numbers of the newest messages with its id, which may
// include itself. To load few bins, it asks the search index for candidates first, and then loads only their bins.
func findWithSameID(t *tx, own *parsedMessage) (_ Summary, sameID []int64, _ error) {
	const maxCandidates, maxFound = 1000, 20
	s, err := parseSearch(t, Filter("state:all").And("id", sanitize(own.id(), maxNote)))
	if err != nil {
		return Summary{}, nil, err
	}
	seqs := []int64{own.seq} // the candidates follow
	indexReader := *s        // a copy, so that the cursor of s stays
	for len(seqs) < maxCandidates && !indexReader.ended() {
		seqs = append(seqs, indexReader.candidates(t, maxCandidates)...)
	}
	s.findBuckets(t, `AND b.id IN (SELECT bin FROM {states} WHERE seq = ANY($2))`, seqs)
	found := s.summaries(t, []int64{own.seq})
	if len(found) == 0 {
		return Summary{}, nil, messageNotFound(t, own.seq)
	}
	if len(seqs) == 2 && seqs[1] == own.seq { // the message is its only candidate
		return found[0], seqs[1:], nil
	}
	// Have the search test these candidates, and read the index no more.
	s.pending = seqs[1:]
	s.indexCursor = 0
	return found[0], s.take(t, maxFound), nil
}

// findRelated finds Twins and Earlier, given the messages with the same id.
func (m *Message) findRelated(t *tx, own *parsedMessage, sameID []int64) {
	replay, _ := parseReplayID(own.entry.ReplayID)
	var others []storedMessage
	if rest := slices.DeleteFunc(slices.Clone(sameID), func(seq int64) bool { return seq == own.seq }); len(rest) > 0 {
		others, _ = loadBatch(t, rest)
	}
	for _, other := range parseMessages(others) {
		if other.replayGeneration() == own.replayGeneration() && bytes.Equal(other.Message.Body, own.Message.Body) {
			m.Twins = append(m.Twins, other.seq)
		}
	}
	// The plan's item for the earlier message has this one's number in "again". The earlier message has the same id, or
	// is the one that the replay id names.
	m.Earlier = queryValue[int64](t, `SELECT seq FROM {items} WHERE -seq = ANY($1) AND again = $2`, negated(append(sameID, replay.seq)), own.seq)
}

// replayGeneration is equal for two stored copies of the same failure. It has the message's id and queue, and the
// stored message of which it is a replay, if any. The plan is left out, because two plans may have sent the same stored
// message.
func (m *parsedMessage) replayGeneration() [3]string {
	replay := m.entry.ReplayID
	if id, fromPlan := parseReplayID(replay); fromPlan {
		replay = fmt.Sprint(id.seq)
	}
	return [3]string{m.id(), m.entry.OriginQueue, replay}
}

func messageNotFound(t *tx, number int64) error {
	if number > 0 && number <= t.Counters[counterGrouped] && t.scope == nil {
		return errorf(ErrNotFound, "retention has removed message %d: see holdfast audit", number)
	}
	return errorf(ErrNotFound, "there is no message %d", number)
}

// Export calls write for each message that matches, oldest first. It leaves a line in the audit log.
func (ms Messages) Export(ctx context.Context, f Filter, by Act, write func(*broker.Stored) error) error {
	seqs, _, err := oldestMatches(ctx, ms.db, f, math.MaxInt)
	if err != nil {
		return err
	}
	if err := ms.LogExport(ctx, f, int64(len(seqs)), by); err != nil {
		return err
	}
	return ms.forEachStored(ctx, seqs, func(_ int64, m *broker.Stored) error { return write(m) })
}

// LogExport records an export in the audit log, as [Messages.Export] does. Call it if you export n of the matching
// messages yourself, with [Messages.Each].
func (ms Messages) LogExport(ctx context.Context, f Filter, n int64, by Act) error {
	return by.transact(ctx, ms.db, "exporting messages", func(t *tx) error {
		by.audit(t, Event{Action: "export started", Count: n, Detail: string(f)})
		return nil
	})
}

// Each calls do for each message that matches, oldest first, until do fails. It writes nothing.
func (ms Messages) Each(ctx context.Context, f Filter, do func(number int64, m *broker.Stored) error) error {
	seqs, _, err := oldestMatches(ctx, ms.db, f, math.MaxInt)
	if err != nil {
		return err
	}
	return ms.forEachStored(ctx, seqs, do)
}

func (ms Messages) forEachStored(ctx context.Context, seqs []int64, do func(int64, *broker.Stored) error) error {
	return forEachBatch(ctx, ms.db, seqs, func(some []storedMessage) error {
		for _, m := range some {
			if err := do(m.seq, m.Stored); err != nil {
				return err
			}
		}
		return nil
	})
}

// oldestMatches returns up to n of the oldest messages that match, in order, and how many others there are.
func oldestMatches(ctx context.Context, db database, f Filter, n int) (seqs []int64, others int64, err error) {
	err = walkMatches(ctx, db, f, func(some []int64) error {
		seqs = append(seqs, some...)
		if over := len(seqs) - n; over > 0 { // the walk begins with the newest
			seqs = seqs[over:]
			others += int64(over)
		}
		return nil
	})
	slices.Reverse(seqs)
	return seqs, others, err
}

// OldestWaiting returns when the oldest message of these source queues failed for the first time, among those that may
// still reach a consumer. Discarded ones count, because a discard can be undone. An inbox must keep its records since
// then, to recognise a replay of a message that it has already processed. Without queues, all queues count.
func (ms Messages) OldestWaiting(ctx context.Context, queues ...string) (at time.Time, found bool, err error) {
	return ms.oldestFailureTime(ctx, "queue", queues...)
}

// oldestFailureTime is [Messages.OldestWaiting] for a field of the filter: "queue" for source queues, or "place" for
// the queues from which the store has taken the messages.
func (ms Messages) oldestFailureTime(ctx context.Context, field string, queues ...string) (at time.Time, found bool, err error) {
	f := Filter("state:waiting state:sent state:retrying state:no_news state:discarded state:returned")
	for _, queue := range queues {
		f = f.And(field, queue)
	}
	var times []int64 // in microseconds; 0 if a message does not say
	err = ms.db.read(ctx, "finding the oldest message", func(t *tx) error {
		s, err := newSearch(t, f)
		if err != nil {
			return err
		}
		// Messages that are not grouped yet have no bin. Up to a batch of them is parsed and tested here.
		unread, _ := loadBatch(t, seqRange(t.Counters[counterGrouped], t.Counters[counterArrived]))
		if behind := t.Counters[counterArrived] - t.Counters[counterGrouped]; behind > int64(len(unread)) {
			return errorf(ErrConflict, "the failure store has not read %d messages yet: try again later, and check that holdfast serve runs", behind)
		}
		placeByID := map[int64]Place{}
		for _, p := range loadDrainedQueues(t) {
			placeByID[p.id] = p
		}
		for _, m := range parseMessages(unread) {
			place := placeByID[m.queueID]
			b := &namedBin{bin: bin{binKey: binKey{queue: m.entry.OriginQueue}}, broker: place.Broker, drainedQueue: place.Queue}
			if s.allows(func(c *filter.Node) bool { return s.binMatches(c, b) }, "queue", "place") {
				times = append(times, microsOf(m.firstFailedAt()))
			}
		}
		times = append(times, queryColumn[int64](t, `SELECT min(first_failed_at) FROM {states} s JOIN {facts} f ON f.seq = s.seq
			WHERE bin = ANY($1) AND state = ANY($2) GROUP BY bin`, slices.Collect(maps.Keys(s.bins)), s.stateNames())...)
		return nil
	})
	if err != nil || len(times) == 0 {
		return at, false, err
	}
	at = timeOf(slices.Min(times))
	if at.IsZero() {
		return at, false, fmt.Errorf("a stored message of %q does not say when it failed, so nobody knows which records its replay needs", queues)
	}
	return at, true, nil
}
