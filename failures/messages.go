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
	// Number names the message in the store. If it is replayed and fails again, it gets a new number and keeps its ID,
	// which is that of its failure headers, its library or its producer.
	Number int64  `json:"number"`
	ID     string `json:"id,omitempty"`

	// State has been so since ChangedAt. Plan has made it so.
	State     State     `json:"state"`
	ChangedAt time.Time `json:"changed_at"`
	Plan      int64     `json:"plan,omitempty"`

	// Queue is the queue whose consumer has failed, if that is known. Place is the queue from
	// which the store took the message.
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

func (p Paging) size() int    { return min(cmp.Or(max(p.Size, 0), 50), 1000) }
func (p Paging) below() int64 { return cmp.Or(p.From, math.MaxInt64) }

// Page is a part of a list. Next is 0 if it is the last.
type Page[T any] struct {
	Items []T
	Next  int64
}

// pageFrom makes a page from items, of which one more than its size was asked for.
func pageFrom[T any](items []T, p Paging, key func(T) int64) Page[T] {
	if n := p.size(); len(items) > n {
		return Page[T]{items[:n], key(items[n-1])}
	}
	return Page[T]{Items: items}
}

// Found is a search result: a page of messages, with what the search could not see.
type Found struct {
	Page[Summary]

	// SearchedTo is set if the search ran out of time before the page was full. It has seen the
	// messages that arrived since then. Next continues it.
	SearchedTo time.Time

	// Unread is how many messages have arrived but cannot be found yet.
	Unread int64

	// UnreadableBodies is set if the filter has words or comparisons. It counts the bodies that could not be decoded in the
	// queues, groups and states that were searched, among the newest [MaxCounted] such bodies of the store.
	UnreadableBodies int64

	// Unchecked counts the messages that the filter could not judge, as far as the search got.
	Unchecked triage.Unchecked

	// LongBodies is true if words were not found, and some bodies are longer than [Searched].
	LongBodies bool
}

// List returns the messages that match, newest first.
func (ms Messages) List(ctx context.Context, f Filter, p Paging) (found Found, err error) {
	ctx, left := unchecked.Collect(ctx)
	err = ms.db.read(ctx, "listing messages", func(t *tx) error {
		s, err := newReadingSearch(t, f)
		if err != nil {
			return err
		}
		if !s.matchesWholeBuckets() {
			s.reportProgress(ctx, t)
		}
		s.cursor = min(s.cursor, p.below())
		found.Page = pageFrom(s.summaries(t, s.take(t, p.size()+1)), p, func(m Summary) int64 { return m.Number })
		found.Unread = t.Counters[counterArrived] - t.Counters[counterGrouped]
		if found.Next == 0 && !s.ended() {
			found.Next = s.cursor
			found.SearchedTo = timeOf(queryValue[int64](t, `SELECT arrived_at FROM {facts} WHERE seq >= $1 ORDER BY seq LIMIT 1`, s.cursor))
		}
		if len(found.Items) == 0 && s.usesIndex() || s.root.Contains(readsValues) {
			long, _ := lookUpTerms(t, []searchindex.Term{truncatedBodyTerm}, math.MaxInt64, math.MaxInt32)
			found.LongBodies = len(long) > 0 && len(found.Items) == 0
		}
		found.UnreadableBodies = s.countUnreadable(t)
		found.Unchecked = triage.Unchecked(left.Count())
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

	// Items are its parts in plans, and History what people did with it and with these plans. Both begin with the newest.
	Items   []Item  `json:"items,omitempty"`
	History []Event `json:"history,omitempty"`
}

// Get returns the message with this number.
func (ms Messages) Get(ctx context.Context, number int64) (m Message, err error) {
	err = ms.db.read(ctx, "reading a message", func(t *tx) error {
		whole := parseMessages(loadMessages(t, []int64{number}))
		if len(whole) == 0 {
			return messageNotFound(t, number)
		}
		summary, sameID, err := findWithSameID(t, whole[0])
		if err != nil {
			return err
		}
		m = Message{Summary: summary, Stored: whole[0].Stored, Items: itemsOf(t, number)}
		m.Items = slices.DeleteFunc(m.Items, func(i Item) bool { return !t.scope.hasEvent(t, loadedEvent{Event: Event{Plan: i.Plan}}) })
		m.Edited = sentEdited(t, loadStates(t, []int64{number}))[number]
		m.Original = originalNumber(t, whole[0].storedMessage)
		m.findRelated(t, whole[0], sameID)
		var plans []int64
		for _, item := range m.Items {
			plans = append(plans, item.Plan)
		}
		m.History = queryEvents(t, `seq IN (SELECT seq FROM {audit} WHERE plan_id = ANY($1) UNION SELECT seq FROM {audit} WHERE message = $2) ORDER BY seq DESC`, plans, number)
		return nil
	})
	return m, err
}

// findWithSameID returns the summary of a message, and the newest messages with its id. It reads only their bins.
func findWithSameID(t *tx, own *parsedMessage) (_ Summary, sameID []int64, _ error) {
	const examined, most = 1000, 20
	s, err := parseSearch(t, Filter("state:all").And("id", sanitize(own.id(), maxNote)))
	if err != nil {
		return Summary{}, nil, err
	}
	seqs := []int64{own.seq}
	for ahead := *s; len(seqs) < examined && !ahead.ended(); {
		seqs = append(seqs, ahead.candidates(t, examined)...)
	}
	s.findBuckets(t, `AND b.id IN (SELECT bin FROM {states} WHERE seq = ANY($2))`, seqs)
	found := s.summaries(t, []int64{own.seq})
	if len(found) == 0 {
		return Summary{}, nil, messageNotFound(t, own.seq)
	}
	if len(seqs) == 2 && seqs[1] == own.seq {
		return found[0], seqs[1:], nil
	}
	s.pending = seqs[1:]
	s.indexCursor = 0
	return found[0], s.take(t, most), nil
}

// findRelated finds Twins and Earlier, given the messages with the same id.
func (m *Message) findRelated(t *tx, own *parsedMessage, sameID []int64) {
	id, _ := parseReplayID(own.entry.ReplayID)
	var others []storedMessage
	if rest := slices.DeleteFunc(slices.Clone(sameID), func(seq int64) bool { return seq == own.seq }); len(rest) > 0 {
		others, _ = loadBatch(t, rest)
	}
	for _, other := range parseMessages(others) {
		if other.replayGeneration() == own.replayGeneration() && bytes.Equal(other.Message.Body, own.Message.Body) {
			m.Twins = append(m.Twins, other.seq)
		}
	}
	m.Earlier = queryValue[int64](t, `SELECT seq FROM {items} WHERE -seq = ANY($1) AND again = $2`, negated(append(sameID, id.seq)), own.seq)
}

// replayGeneration is equal for copies of one message that were replayed equally often. Two plans may have sent the same stored message.
func (r *parsedMessage) replayGeneration() [3]string {
	replay := r.entry.ReplayID
	if id, ours := parseReplayID(replay); ours {
		replay = fmt.Sprint(id.seq)
	}
	return [3]string{r.id(), r.entry.OriginQueue, replay}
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

// LogExport leaves that line for a caller that picks n of the matching messages with [Messages.Each].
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
		if over := len(seqs) - n; over > 0 {
			seqs = seqs[over:]
			others = others + int64(over)
		}
		return nil
	})
	slices.Reverse(seqs)
	return seqs, others, err
}

// OldestWaiting returns when the oldest message of these source queues failed for the first
// time, among those that may still reach a consumer. Discarded ones count, because a discard
// can be undone. An inbox must keep its records since then. Without queues, all count.
func (ms Messages) OldestWaiting(ctx context.Context, queues ...string) (at time.Time, found bool, err error) {
	return ms.oldestFailureTime(ctx, "queue", queues...)
}

// oldestFailureTime selects by the field "queue" or "place".
func (ms Messages) oldestFailureTime(ctx context.Context, field string, queues ...string) (at time.Time, found bool, err error) {
	f := Filter("state:waiting state:sent state:retrying state:no_news state:discarded state:returned")
	for _, queue := range queues {
		f = f.And(field, queue)
	}
	var times []int64
	err = ms.db.read(ctx, "finding the oldest message", func(t *tx) error {
		s, err := newSearch(t, f)
		if err != nil {
			return err
		}
		unread, _ := loadBatch(t, seqRange(t.Counters[counterGrouped], t.Counters[counterArrived]))
		if behind := t.Counters[counterArrived] - t.Counters[counterGrouped]; behind > int64(len(unread)) {
			return errorf(ErrConflict, "the failure store has not read %d messages yet: try again later, and check that holdfast serve runs", behind)
		}
		from := map[int64]Place{}
		for _, p := range loadDrainedQueues(t) {
			from[p.id] = p
		}
		for _, r := range parseMessages(unread) {
			place := from[r.queueID]
			b := &namedBin{bin: bin{binKey: binKey{queue: r.entry.OriginQueue}}, broker: place.Broker, drainedQueue: place.Queue}
			if s.allows(func(c *filter.Node) bool { return s.binMatches(c, b) }, "queue", "place") {
				times = append(times, microsOf(r.firstFailedAt()))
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
