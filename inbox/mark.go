package inbox

// An aggregate is one entity whose events have an order, such as one account. Its mark is a high-water mark in the
// database: the time or the number of the newest event that a consumer has applied. [Latest] and [Sequence] move the
// mark, and call an event that is not beyond it stale.
//
// This file moves marks by hand. It also keeps an undo log, for an event that has moved a mark and is then not applied:
// it fails, or [SetAside] stores its message for later. The log lives in the handler's context (handlercall.Memo), and
// lasts for one call of the handler.

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/internal/consumer/batching"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
	"github.com/holdfast-mq/holdfast/store"
)

// Advance moves the mark of aggregate to number n, whatever was missing before, so that
// consumer continues with the next number. Use it after a [Gap], or if a consumer
// starts in the middle of the aggregate's events. It never moves a mark back.
func Advance(ctx context.Context, tx store.InboxTx, consumer, aggregate string, n int64) error {
	m, _, err := lockMark(ctx, tx, consumer, aggregate)
	if err != nil {
		return err
	}
	if n > m.Sequence {
		was := m
		m.Sequence = n
		recordMarkChange(callContext(ctx, tx), markChange{consumer, aggregate, was, m})
	}
	return setMark(ctx, tx, consumer, aggregate, m)
}

// Rewind moves a mark back, to admit events that would be stale. You need it if an event with a wrong time has moved
// the mark, or to build a projection again. Afterwards, replay the events.
//
// Of to, only Time and Sequence are used. Each changes the mark only if it is lower, so a rewind never makes further
// events stale. The mark's statistics, its counts of stale events and gaps, stay.
//
// If the aggregate has no mark, Rewind returns [store.ErrNotFound].
func Rewind(ctx context.Context, tx store.InboxTx, consumer, aggregate string, to store.Mark) error {
	m, found, err := lockMark(ctx, tx, consumer, aggregate)
	if err != nil {
		return err
	}
	if !found {
		return fmt.Errorf("inbox: %s has no mark of %s: %w", consumer, aggregate, store.ErrNotFound)
	}
	m.Sequence = min(m.Sequence, max(to.Sequence, 0))
	// A store may be unable to hold a time before firstYear, except the zero time. That has the same effect: no event
	// is earlier.
	if to.Time.UTC().Year() < firstYear {
		to.Time = time.Time{}
	}
	if to.Time.Before(m.Time) {
		m.Time = to.Time
	}
	return setMark(ctx, tx, consumer, aggregate, m)
}

func setMark(ctx context.Context, tx store.InboxTx, consumer, aggregate string, m store.Mark) error {
	if err := tx.SetMark(ctx, consumer, aggregate, m); err != nil {
		return fmt.Errorf("inbox: %s: writing the mark of %s: %w", consumer, aggregate, err)
	}
	return nil
}

// markChange is one change that a handler made to a mark. from and to have the same position if the event was out of
// order, which changes only the mark's statistics.
type markChange struct {
	consumer, aggregate string
	from, to            store.Mark
}

// markUndoLog is a linked list of the mark changes of one event, last first. A message may have several events, each
// applied in its own call of [Once] or [After]. So the return of such a call ends an event: see endEvent.
type markUndoLog struct {
	markChange
	previous *markUndoLog
	ended    bool // the next change belongs to another event
}

// recordMarkChange adds a change to the undo log. After the end of an event, it begins a new log. If the mark has
// moved, it also reports that to the batch that the handler may be running in.
func recordMarkChange(ctx context.Context, change markChange) {
	if !samePosition(change.from, change.to) {
		log := batching.InboxLogOf(ctx)
		log.MovedMark.Store(true)
		log.AddWrite()
	}
	next := markUndoLog{markChange: change}
	if last, ok := handlercall.MemoOf(ctx).Get().(markUndoLog); ok && !last.ended {
		next.previous = &last
	}
	handlercall.MemoOf(ctx).Put(next)
	rememberMemo(handlercall.MemoOf(ctx)) // for a SetAside with another context
}

// endEvent ends the current event. Its undo log stays until the next change of a mark, because the handler may still
// call [SetAside], which moves the last event's marks back.
func endEvent(ctx context.Context) {
	if last, ok := handlercall.MemoOf(ctx).Get().(markUndoLog); ok {
		last.ended = true
		handlercall.MemoOf(ctx).Put(last) // Get has returned a copy
	}
}

// lastEvent returns the mark changes of the handler's last event, or nil.
func lastEvent(ctx context.Context) *markUndoLog {
	if last, ok := handlercall.MemoOf(ctx).Get().(markUndoLog); ok {
		return &last
	}
	return nil
}

// openEvent is like lastEvent, but returns nil if that event has ended.
func openEvent(ctx context.Context) *markUndoLog {
	if last := lastEvent(ctx); last != nil && !last.ended {
		return last
	}
	return nil
}

// undoAll moves the marks back. Otherwise a message that was not applied would be stale when it comes again. l may be
// nil.
func (l *markUndoLog) undoAll(ctx context.Context, tx store.InboxTx, consumer string) error {
	for ; l != nil; l = l.previous {
		if err := l.undo(ctx, tx, consumer); err != nil {
			return err
		}
	}
	return nil
}

// undo takes back one change, if the mark is still where the change left it. A handler may use several consumer names,
// and only the changes for consumer, under which the event was not applied, are taken back.
func (c markChange) undo(ctx context.Context, tx store.InboxTx, consumer string) error {
	if c.consumer != consumer || samePosition(c.from, c.to) {
		return nil
	}
	m, _, err := lockMark(ctx, tx, consumer, c.aggregate)
	if err != nil || !samePosition(m, c.to) { // the change was rolled back, or the mark has moved on
		return err
	}
	m.Time = c.from.Time
	m.Sequence = c.from.Sequence
	return setMark(ctx, tx, consumer, c.aggregate, m)
}

// samePosition reports whether two marks have the same time and number, whatever their statistics are.
func samePosition(a, b store.Mark) bool { return a.Sequence == b.Sequence && a.Time.Equal(b.Time) }
