package console

import (
	"net/http"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
)

// listColumns are the fields that a list shows. They are only for operators of a message's queue.
type listColumns struct {
	Columns []string   `json:"columns,omitempty"`
	Cells   [][]string `json:"cells,omitempty"` // a row for each message

	// Fields has all values of each message, and Compared those that the filter compares. Both go by number, and are sent on request.
	Fields   map[int64]map[string]string `json:"fields,omitempty"`
	Compared map[int64]string            `json:"compared,omitempty"`

	Offered []string `json:"-"`
}

func (rc *requestContext) loadColumns(f failures.Filter, listed []failures.Summary) (c listColumns, err error) {
	const automatic, offered = 4, 30
	chosen, err := columns.Parse(rc.params.form["columns"]...)
	if err != nil {
		return c, httpErrorf(http.StatusBadRequest, "%v", err)
	}
	unwanted := rc.params.flag("exact") && len(chosen) == 0 && !rc.params.flag("fields")
	if rc.user.Role() < Operator || len(listed) == 0 || unwanted {
		return c, nil
	}
	rows, err := rc.storeFor(Operator).Messages.Fields(rc.ctx, listed)
	if rc.params.flag("fields") && err == nil {
		c.Fields = rows
		c.Compared, err = rc.comparedValues(f, listed)
	}
	c.Columns = chosen
	if len(chosen) == 0 {
		c.Columns = columns.Differing(rows, automatic)
	}
	c.Offered = slices.DeleteFunc(columns.Names(rows, offered), func(name string) bool {
		return slices.Contains(c.Columns, name) || strings.Contains(name, ",")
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

// Varies says which of the fixed columns differ between the rows. The others are stated once, above the list.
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

// sampleValues reads the messages of a list, as far as the person may, and reports whether there are more.
func (rc *requestContext) sampleValues(l *messageList) (rows map[int64]map[string]string, more bool, err error) {
	if !l.AfterFirstPage && (l.Next == 0 || !l.SearchedTo.IsZero()) { // a second search would find no more, and may be slow
		rows, err = rc.storeFor(Operator).Messages.Fields(rc.ctx, l.Messages)
		return rows, l.Next != 0, err
	}
	return rc.storeFor(Operator).Messages.Sample(rc.ctx, l.Pinned)
}

// showSplitValues names the value of each group that a split by a field has made.
func (rc *requestContext) showSplitValues(groups []advisedGroup) {
	for i := range groups {
		rc.showSplitValue(&groups[i].Group)
	}
}

func (rc *requestContext) showSplitValue(g *failures.Group) {
	if g.PartBy != "" && rc.user.Role() >= Operator {
		_ = rc.storeFor(Operator).Groups.ShowValue(rc.ctx, g) // for others' queues, the title stays
	}
}

// ShowsIDs is false if fields tell the messages apart, and their ids are only those that Holdfast has made up.
func (l messageList) ShowsIDs() bool {
	return len(l.Columns) == 0 || slices.ContainsFunc(l.Messages, func(m failures.Summary) bool { return !broker.Reason(m.Reason).Valid() })
}
