package failures

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/rules/searchindex"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file has what callers read about messages: lists, counts and exports, one message in full, and the values of
// fields.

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
	ctx, uncheckedMessages := unchecked.Collect(ctx)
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
		// These are stored, but not grouped and indexed yet.
		found.Unread = t.Counters[counterArrived] - t.Counters[counterGrouped]
		if found.Next == 0 && !s.ended() { // the time has run out
			found.Next = s.cursor
			found.SearchedTo = timeOf(queryValue[int64](t, `SELECT arrived_at FROM {facts} WHERE seq >= $1 ORDER BY seq LIMIT 1`, s.cursor))
		}
		missedInIndex := len(found.Items) == 0 && s.usesIndex()
		if missedInIndex || s.root.Contains(readsValues) {
			// The index flags the messages of whose body it has only the start. A match may lie in the rest.
			truncated, _ := lookUpTerms(t, []searchindex.Term{truncatedBodyTerm}, math.MaxInt64, allSegments)
			found.LongBodies = len(truncated) > 0 && len(found.Items) == 0
		}
		found.UnreadableBodies = s.countUnreadable(t)
		found.Unchecked = triage.Unchecked(uncheckedMessages.Count())
		return nil
	})
	return found, err
}

// Search is [Messages.List] without its time limit. It goes on until the page is full, or ctx ends.
func (ms Messages) Search(ctx context.Context, f Filter, p Paging) (Found, error) {
	ctx, _ = unchecked.Collect(ctx) // so that Unchecked adds up over all calls of List
	found, err := ms.List(ctx, f, p)
	for err == nil && !found.SearchedTo.IsZero() && len(found.Items) < p.size() {
		earlier := found.Items
		found, err = ms.List(ctx, f, Paging{From: found.Next, Size: p.size() - len(earlier)})
		found.Items = slices.Concat(earlier, found.Items)
	}
	if err == nil {
		found.SearchedTo = time.Time{}
	}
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

// Numbers returns the numbers of the oldest messages that match, in order. A limit of 0 takes all.
func (ms Messages) Numbers(ctx context.Context, f Filter, limit int) ([]int64, error) {
	if limit <= 0 {
		limit = math.MaxInt
	}
	seqs, _, err := oldestMatches(ctx, ms.db, f, limit)
	return seqs, err
}
