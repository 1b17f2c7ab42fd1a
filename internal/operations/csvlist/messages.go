package csvlist

import (
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/internal/operations/failed"
)

// If a person chooses no columns, a list gets the automaticColumns fields that differ most among its first
// automaticSample messages.
const (
	automaticColumns = 3
	automaticSample  = 50
)

// Messages is a list of failed messages. Fields is that of [failures.Messages].
type Messages struct {
	Lister  failed.Lister
	Fields  func(context.Context, []failures.Summary) (map[int64]map[string]string, error)
	Filter  failures.Filter // without relative times, which would move from page to page
	Columns []string        // the fields to show after messageColumns; may be empty
}

var messageColumns = []string{"number", "id", "state", "failed_at", "broker", "queue", "group", "reason", "attempts", "error"}

// Write writes all stored messages that match, and then the held ones, which have no number. It keeps only one page in
// memory.
func (l Messages) Write(ctx context.Context, w *Writer) error {
	return l.Lister.EachPage(ctx, l.Filter, pageSize, func(page *failed.MessageList) error {
		if !w.Begun() {
			if err := l.begin(ctx, w, page); err != nil {
				return err
			}
		}
		AddUnchecked(w, page.Found.Unchecked)
		if err := l.writePage(ctx, w, page.Found.Items); err != nil || page.Found.Next != 0 {
			return err
		}
		for _, m := range page.HeldMessages {
			if err := l.writeRow(w, &m.Summary, m.Fields); err != nil {
				return err
			}
		}
		return nil
	})
}

// begin chooses the columns from the first page, records the gaps of the search, and writes the header.
func (l *Messages) begin(ctx context.Context, w *Writer, page *failed.MessageList) error {
	first := page.Found
	if len(l.Columns) == 0 {
		rows, err := l.Fields(ctx, first.Items[:min(len(first.Items), automaticSample)])
		if err != nil {
			return err
		}
		l.Columns = columns.Differing(page.WithHeldFields(rows), automaticColumns)
	}
	w.addLasting(page.Gaps()...)
	if n := page.UnlistedHeld(); n > 0 {
		w.addLasting("it lacks " + textfmt.Amount(n, "more held message"))
	}
	AddUnread(w, first.Unread)
	if first.UnreadableBodies > 0 {
		w.AddGap("the search left out bodies that could not be decoded")
	}
	if first.LongBodies {
		w.AddGap("the search covered only the beginning of long bodies")
	}
	w.Header(slices.Concat(messageColumns, l.Columns)...)
	return nil
}

// writePage writes a row for each message. Fields reads only a few megabytes at a time, so it may be called several
// times.
func (l *Messages) writePage(ctx context.Context, w *Writer, listed []failures.Summary) error {
	for len(listed) > 0 {
		var rows map[int64]columns.Row
		var err error
		if len(l.Columns) > 0 {
			rows, err = l.Fields(ctx, listed)
		}
		if err != nil {
			return err
		}
		n := countWritable(listed, rows)
		for _, m := range listed[:n] {
			if err := l.writeRow(w, &m, rows[m.Number]); err != nil {
				return err
			}
		}
		listed = listed[n:]
	}
	return nil
}

func (l *Messages) writeRow(w *Writer, m *failures.Summary, row columns.Row) error {
	fixed := []any{unlessZero(m.Number), m.ID, m.State, timeUnless(m.Undated, m.FailedAt), m.Broker, m.Queue, m.Group, m.Reason, unlessZero(m.Attempts), m.Error}
	return w.Row(append(fixed, FieldCells(w, row, l.Columns)...)...)
}

// countWritable returns how many of the listed messages can be written with these rows. It stops at the first message
// that Fields has skipped only for its limit on bytes, which the next call will read. It takes at least one, so that
// the caller makes progress.
func countWritable(listed []failures.Summary, rows map[int64]columns.Row) int {
	for i, m := range listed {
		row, permitted := rows[m.Number] // rows has no entry for a message that the person may not read
		wasSkippedForNow := permitted && row == nil && m.Size <= columns.MaxBody
		if i > 0 && wasSkippedForNow {
			return i
		}
	}
	return len(listed)
}

// FieldCells returns the uncut values of some fields. row is nil if the message was not read.
func FieldCells(w *Writer, row columns.Row, names []string) []any {
	cells := make([]any, len(names))
	for i, name := range names {
		value, _ := columns.Value(row, name)
		if row == nil || value == columns.Unread {
			value = columns.Unread
			w.AddGap("some cells say " + columns.Unread + ", because the body is binary or too large, or your role may not read it")
		}
		cells[i] = value
	}
	return cells
}
