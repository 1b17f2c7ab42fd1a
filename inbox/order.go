package inbox

// An aggregate is one entity whose events have an order, such as one account. Retries and parallel consumers can
// deliver those events out of order. So the database has a high-water mark, "the mark", for each consumer and
// aggregate: the time or the number of the newest event so far. This file compares an event with it.

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/holdfast-mq/holdfast/internal/consumer/batching"
	"github.com/holdfast-mq/holdfast/store"
)

// Order says how an event relates to the events that its aggregate has already seen.
// The set is closed.
type Order string

// The orders.
const (
	// InOrder: apply the event. The mark has moved to it.
	InOrder Order = "in_order"

	// Stale: the aggregate has already seen this event or a later one. Skip it.
	Stale Order = "stale"

	// Gap: an earlier event is missing. Only [Sequence] returns it.
	Gap Order = "gap"
)

// The years that a mark can hold. They are the whole years that nanoseconds since 1970 can express in 64 bits, which is
// how a store may keep a time.
const firstYear, lastYear = 1678, 2261

// maxClockLead is how far a producer's clock may be ahead of the consumer's. It is far below an hour, so that it also
// catches local time that passes for UTC.
const maxClockLead = 5 * time.Minute

// Latest compares the event's own time with the newest time that consumer has seen for
// aggregate. If the event is newer, the mark moves to it. Otherwise the event is
// [Stale]: it is counted in the mark's statistics, [slog.Default] logs it at level info, and
// the handler should skip it.
//
// An event with an equal time, to the microsecond, may be another event or a repeat, and only the inbox's records can
// tell. So it is [InOrder], and [Once] or [Handle] skips it if it is a duplicate. If consumer has no records at all,
// as when it uses only Latest, such an event is stale.
//
// The time comes from the producer's clock. One that is more than 5 minutes ahead of this process's would make the
// later events stale. It is refused, like a time before the year 1678, with an error that parks the message: the
// consumer keeps it for a person.
//
// [Once] records a message as handled. Call Latest before it and in the same transaction, not inside Once's fn. Then a
// skipped event is not recorded, and you can replay it after a rewind. Nothing takes effect until the caller commits.
// Until then the mark is locked, so the events of one aggregate wait for each other.
func Latest(ctx context.Context, tx store.InboxTx, consumer, aggregate string, at time.Time) (Order, error) {
	at = at.UTC().Truncate(time.Microsecond) // a store may keep no more, and the same event would then look newer
	if at.IsZero() {
		return "", parkAsInvalid(errors.New("at must not be zero: an event without a time cannot be compared"))
	}
	if y := at.Year(); y < firstYear || y > lastYear {
		return "", parkAsInvalid(fmt.Errorf("the year of at must be %d to %d, not %d", firstYear, lastYear, y))
	}
	if lead := time.Until(at); lead > maxClockLead {
		return "", parkAsInvalid(fmt.Errorf("the event's time %s is %v ahead of this clock, and would make later events stale: check both clocks and the time zone",
			at.Format(time.RFC3339), lead.Round(time.Second)))
	}
	return checkOrder(ctx, tx, consumer, aggregate, func(m *store.Mark) (_ Order, _ []any, err error) {
		apply := at.After(m.Time)
		if at.Equal(m.Time) {
			apply, err = admitTie(ctx, tx, consumer)
		}
		if !apply {
			m.Stale++
			return Stale, []any{"event_at", at, "last_at", m.Time}, err
		}
		m.Time = at
		return InOrder, nil, nil
	})
}

// admitTie reports whether an event with the same time as the mark may go on, because the inbox's records keep it from
// being applied twice. Before [Once], nothing says that Once will follow, except that consumer has records: the event
// that has set the mark would have left one.
func admitTie(ctx context.Context, tx store.InboxTx, consumer string) (bool, error) {
	notes := callContext(ctx, tx)
	if call := callIn(notes); call != nil && call.recorded {
		batching.InboxLogOf(notes).MovedMark.Store(true) // the event has an effect, so a Batch must keep its record
		return true, nil
	}
	hasRecords, err := tx.HasRecords(ctx, consumer)
	if err != nil {
		return false, fmt.Errorf("inbox: %s: looking for its records: %w", consumer, err)
	}
	return hasRecords, nil
}

// Sequence compares the event's number with the last one that consumer has seen for
// aggregate. The producer numbers the events of an aggregate 1, 2, 3 and so on, in the
// transaction that changes the aggregate.
//
//   - The next number is [InOrder] and moves the mark.
//   - A number that was already reached is [Stale]. It is counted in the mark's statistics,
//     [slog.Default] logs it at level info, and the handler should skip it.
//   - A number beyond the next is a [Gap]. It is counted and logged in the same way,
//     and the mark stays where it is.
//
// On a gap, the handler has three choices:
//
//   - Return [holdfast.RetryAfter]. Usually the missing event is already on its way.
//     Each wait spends one of the message's limited attempts.
//   - Call [SetAside], which keeps the message in a table, and commit. Later events of the aggregate are gaps, too,
//     until the missing one has arrived, and an operator has replayed the set-aside ones in their order.
//   - Call [Advance] with this number and apply the event, if the missing one does no
//     harm. If it arrives after all, it is stale.
//
// A consumer that starts in the middle of an aggregate's life sees a gap at first, and should call Advance. Like
// [Latest], call Sequence before [Once], in the same transaction.
func Sequence(ctx context.Context, tx store.InboxTx, consumer, aggregate string, n int64) (Order, error) {
	if n < 1 {
		return "", parkAsInvalid(fmt.Errorf("n must be at least 1, not %d: the first event of an aggregate is number 1", n))
	}
	return checkOrder(ctx, tx, consumer, aggregate, func(m *store.Mark) (Order, []any, error) {
		last := m.Sequence
		switch {
		case n <= last:
			m.Stale++
			return Stale, []any{"event_sequence", n, "last_sequence", last}, nil
		case n > last+1:
			m.Gaps++
			return Gap, []any{"event_sequence", n, "last_sequence", last}, nil
		}
		m.Sequence = n
		return InOrder, nil, nil
	})
}

// checkOrder locks the mark, lets judge change it, and writes it. judge returns the event's order, and the attributes
// for the log if the event is out of order.
func checkOrder(
	ctx context.Context, tx store.InboxTx, consumer, aggregate string, judge func(*store.Mark) (Order, []any, error),
) (Order, error) {
	m, _, err := lockMark(ctx, tx, consumer, aggregate)
	if err != nil {
		return "", err
	}
	was := m
	order, details, err := judge(&m)
	if err != nil {
		return "", err
	}
	if err := setMark(ctx, tx, consumer, aggregate, m); err != nil { // also if only its statistics have changed
		return "", err
	}
	notes := callContext(ctx, tx)
	recordMarkChange(notes, markChange{consumer, aggregate, was, m}) // to be undone if the event fails or is set aside
	if order != InOrder {
		noteOutOfOrder(notes) // a Batch records its messages as handled in advance, and may have to take that back
		slog.InfoContext(ctx, "holdfast: event out of order",
			append([]any{"consumer", consumer, "aggregate", aggregate, "order", string(order)}, details...)...)
	}
	return order, nil
}

// lockMark checks its arguments, and locks the mark until the transaction ends. It returns the mark, and whether there
// was one.
func lockMark(ctx context.Context, tx store.InboxTx, consumer, aggregate string) (store.Mark, bool, error) {
	// No retry can mend a bad argument, so these errors park the message. require returns its error if tx is nil.
	err := parkAsInvalid(errors.Join(checkText("consumer", consumer, MaxConsumer), checkText("aggregate", aggregate, MaxAggregate)))
	if err = errors.Join(err, require(tx != nil, errNoTx)); err != nil {
		return store.Mark{}, false, err
	}
	m, found, err := tx.LockMark(ctx, consumer, aggregate)
	if err != nil {
		return store.Mark{}, false, fmt.Errorf("inbox: %s: reading the mark of %s: %w", consumer, aggregate, err)
	}
	return m, found, nil
}
