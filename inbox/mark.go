package inbox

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
// starts in the middle. It never moves a mark back.
func Advance(ctx context.Context, tx store.InboxTx, consumer, aggregate string, n int64) error {
	m, _, err := lockMark(ctx, tx, consumer, aggregate)
	if err != nil {
		return err
	}
	if was := m; n > m.Sequence {
		m.Sequence = n
		recordMarkChange(ctx, markChange{consumer, aggregate, was, m})
	}
	return setMark(ctx, tx, consumer, aggregate, m)
}

// Rewind moves a mark back, to admit events that would be stale. You need it if an
// event with a time in the future has moved the mark, or to build a projection again.
// Afterwards, give the events back to work. The counts stay. Time and Sequence each
// change only if to has a lower value, so a rewind never makes further events stale.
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
	if to.Time.UTC().Year() < firstYear { // earlier than every event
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

// markChange is one change that a handler made to a mark.
type markChange struct {
	consumer, aggregate string
	from, to            store.Mark
}

// markUndoLog lists the mark changes of one event, last first. A message may have several events.
type markUndoLog struct {
	markChange
	previous *markUndoLog
	handled  bool // the next change belongs to another event
}

func recordMarkChange(ctx context.Context, s markChange) {
	if !samePosition(s.from, s.to) {
		log := batching.InboxLogOf(ctx)
		log.MovedMark.Store(true)
		log.AddWrite(fmt.Sprintf("%q %q %d %d", s.consumer, s.aggregate, s.to.Sequence, s.to.Time.UnixNano()))
	}
	next := markUndoLog{markChange: s}
	if t, ok := handlercall.MemoOf(ctx).Get().(markUndoLog); ok && !t.handled {
		next.previous = &t
	}
	handlercall.MemoOf(ctx).Put(next)
}

// endEvent ends an event. Its changes stay until the next one: the handler may still set a
// part of it aside.
func endEvent(ctx context.Context) {
	if t, ok := handlercall.MemoOf(ctx).Get().(markUndoLog); ok {
		t.handled = true
		handlercall.MemoOf(ctx).Put(t)
	}
}

// lastEvent returns the mark changes of the handler's last event, or nil.
func lastEvent(ctx context.Context) *markUndoLog {
	if last, ok := handlercall.MemoOf(ctx).Get().(markUndoLog); ok {
		return &last
	}
	return nil
}

// openEvent is lastEvent, unless that has ended.
func openEvent(ctx context.Context) *markUndoLog {
	if last := lastEvent(ctx); last != nil && !last.handled {
		return last
	}
	return nil
}

// undoAll moves the marks back. Otherwise a message that was not applied would be stale when it comes again.
func (l *markUndoLog) undoAll(ctx context.Context, tx store.InboxTx, consumer string) error {
	for ; l != nil; l = l.previous {
		if err := l.undo(ctx, tx, consumer); err != nil {
			return err
		}
	}
	return nil
}

func (s markChange) undo(ctx context.Context, tx store.InboxTx, consumer string) error {
	if s.consumer != consumer || samePosition(s.from, s.to) {
		return nil
	}
	m, _, err := lockMark(ctx, tx, consumer, s.aggregate)
	if err != nil || !samePosition(m, s.to) { // the change was rolled back, or the mark has moved on
		return err
	}
	m.Time = s.from.Time
	m.Sequence = s.from.Sequence
	return setMark(ctx, tx, consumer, s.aggregate, m)
}

// samePosition reports whether two marks are at the same position.
func samePosition(a, b store.Mark) bool { return a.Sequence == b.Sequence && a.Time.Equal(b.Time) }
