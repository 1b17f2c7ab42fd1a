package console

import (
	"net/http"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
)

// Messages with one error look alike in a list. So for operators, a list has columns with fields from the messages'
// bodies and headers: those that the user has chosen, or else those that differ.

// listColumns are the fields that a list shows. A message's cells are empty unless the user operates its queue.
type listColumns struct {
	Columns []string   `json:"columns,omitempty"`
	Cells   [][]string `json:"cells,omitempty"` // a row for each message

	// Fields and Compared are only set for the parameter "fields". Fields has all values of each message, and Compared
	// has those that the filter compares, as in body.qty>3. Both go by the message's number.
	Fields   map[int64]map[string]string `json:"fields,omitempty"`
	Compared map[int64]string            `json:"compared,omitempty"`

	Offered []string `json:"-"` // further fields that the user can add as columns
}

// loadColumns reads the columns for the listed messages, which f has selected.
func (rc *requestContext) loadColumns(f failures.Filter, listed []failures.Summary) (c listColumns, err error) {
	const maxAutomatic, maxOffered = 4, 30
	chosen, err := columns.Parse(rc.params.form["columns"]...)
	if err != nil {
		return c, httpErrorf(http.StatusBadRequest, "%v", err)
	}
	// With "exact", a program says that it wants only the columns that it has asked for.
	wantsNoColumns := rc.params.flag("exact") && len(chosen) == 0 && !rc.params.flag("fields")
	if rc.user.Role() < Operator || len(listed) == 0 || wantsNoColumns {
		return c, nil
	}
	rows, err := rc.storeFor(Operator).Messages.Fields(rc.ctx, listed)
	if rc.params.flag("fields") && err == nil {
		c.Fields = rows
		c.Compared, err = rc.comparedValues(f, listed)
	}
	c.Columns = chosen
	if len(chosen) == 0 {
		c.Columns = columns.Differing(rows, maxAutomatic)
	}
	c.Offered = slices.DeleteFunc(columns.Names(rows, maxOffered), func(name string) bool {
		return slices.Contains(c.Columns, name) || strings.Contains(name, ",") // a comma would split the parameter
	})
	for _, m := range listed {
		cells := make([]string, len(c.Columns))
		if row, permitted := rows[m.Number]; permitted {
			for i, name := range c.Columns {
				cells[i] = columns.Cell(row, name)
			}
		}
		c.Cells = append(c.Cells, cells)
	}
	return c, err
}

// Varies says which of the list's fixed columns differ between its rows. The page states the others once, above the
// list. With a single row, all count as different.
func (l messageList) Varies() map[string]bool {
	varies := map[string]bool{}
	for _, m := range l.Messages {
		first := &l.Messages[0]
		for name, differs := range map[string]bool{
			"error": m.Error != first.Error, "queue": m.Queue != first.Queue, "type": m.MessageType != first.MessageType,
			"attempts": m.Attempts != first.Attempts, "host": m.Host != first.Host,
		} {
			varies[name] = varies[name] || differs || len(l.Messages) == 1
		}
	}
	return varies
}

// sampleValues returns the fields of the newest messages that the list's filter selects, in the queues that the user
// operates. more says that further messages may match.
func (rc *requestContext) sampleValues(l *messageList) (rows map[int64]map[string]string, more bool, err error) {
	hasAllMatches := l.Next == 0
	ranOutOfTime := !l.SearchedTo.IsZero()
	if !l.AfterFirstPage && (hasAllMatches || ranOutOfTime) { // a second search would find no more, and may be slow
		rows, err = rc.storeFor(Operator).Messages.Fields(rc.ctx, l.Messages)
		return rows, l.Next != 0, err
	}
	return rc.storeFor(Operator).Messages.Sample(rc.ctx, l.Pinned) // the filter, without messages that have come since
}

// ShowsIDs reports whether the list needs a column of ids. The column is left out if fields tell the messages apart,
// and the ids say nothing. That is so if Holdfast has parked all the messages, because it then makes up their ids.
func (l messageList) ShowsIDs() bool {
	notParkedByHoldfast := func(m failures.Summary) bool { return !broker.Reason(m.Reason).Valid() }
	return len(l.Columns) == 0 || slices.ContainsFunc(l.Messages, notParkedByHoldfast)
}

// comparedValues returns, by message number, the values that a filter such as body.qty>3 compares. Only operators get
// them.
func (rc *requestContext) comparedValues(f failures.Filter, sample []failures.Summary) (map[int64]string, error) {
	if rc.user.Role() < Operator {
		return nil, nil
	}
	return rc.storeFor(Operator).Messages.Compared(rc.ctx, f, sample)
}
