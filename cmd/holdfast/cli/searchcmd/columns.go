package searchcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/internal/operations/failed"
)

// listWithColumns prints messages as a table, or as JSON lines. The table's extra columns are the fields in names, such
// as body.customer.id, or else the fields that differ between the messages.
func listWithColumns(ctx context.Context, session *storesession.Session, list *failed.MessageList, showStates bool, names []string) error {
	fields, err := session.Messages.Fields(ctx, list.Found.Items)
	if err != nil {
		return err
	}
	var rows []failures.HeldMessage // a stored message has no Key
	var messages []failures.Summary
	for _, m := range list.Found.Items {
		rows = append(rows, failures.HeldMessage{Summary: m, Fields: fields[m.Number]})
	}
	rows = append(rows, list.HeldMessages...)
	for _, row := range rows {
		messages = append(messages, row.Summary)
	}
	if len(names) == 0 && !session.JSON() {
		names = columns.Differing(list.WithHeldFields(fields), maxExtraColumns(session, messages))
	}
	var heads []string
	for _, name := range names {
		heads = append(heads, render.Printable(name))
	}
	t := render.Table{Headers: slices.Concat([]string{"NUMBER", "ID", "STATE", "AGE", "QUEUE", "REASON"}, heads, []string{"ERROR"})}
	for _, row := range rows {
		m := row.Summary
		cells, valuesForJSON := columns.Select(row.Fields, names)
		lineType := "stored"
		if row.Key != "" { // programs expect the store to have the message of a line "stored"
			lineType = "held"
		}
		session.EmitIfJSON(struct {
			storesession.LineType
			failures.Summary
			Key     string            `json:"key,omitempty"`
			Columns map[string]string `json:"columns,omitempty"`
		}{storesession.LineType{Type: lineType}, m, row.Key, valuesForJSON})
		if !showStates && len(list.HeldMessages) == 0 {
			m.State = "" // PrintRows drops an empty column
		}
		if m.MaybeTwice {
			m.Error = "(may be here twice) " + m.Error
		}
		fixed := []string{
			cmp.Or(row.Key, fmt.Sprint(m.Number)), m.ID, storesession.DisplayName(m.State), ageOrDash(session, m.Undated, m.FailedAt),
			cmp.Or(m.Queue, "(unknown)"), m.Reason,
		}
		t.AddRow(slices.Concat(fixed, cells, []string{m.Error})...)
	}
	if session.StdoutTerminal && !session.JSON() && len(messages) > 1 {
		printConstantColumns(session, &t)
	}
	shrinkable := slices.Concat(heads, []string{"ID", "QUEUE"})
	session.PrintRows(t, shrinkable...)
	return nil
}

// maxExtraColumns returns how many fields the table may add. A narrow terminal gets fewer if the errors differ, because
// those need the room.
func maxExtraColumns(session *storesession.Session, messages []failures.Summary) int {
	const wide = 120
	isNarrow := session.StdoutTerminal && session.TextWidth() < wide
	hasOtherError := func(m failures.Summary) bool { return m.Error != messages[0].Error }
	if isNarrow && slices.ContainsFunc(messages, hasOtherError) {
		return 1
	}
	return 3
}

// printConstantColumns states once what all rows share, and takes it out of the table.
func printConstantColumns(session *storesession.Session, t *render.Table) {
	for _, head := range []string{"ERROR", "QUEUE", "REASON"} {
		i := slices.Index(t.Headers, head)
		first := t.Rows[0][i]
		differs := slices.ContainsFunc(t.Rows, func(row []string) bool { return row[i] != first })
		if first != "" && !differs {
			line := fmt.Sprintf("%s %s", "all shown have the "+strings.ToLower(head)+":", first)
			session.Printf("%s", render.Truncate(render.Printable(line), session.TextWidth()))
			t.DropColumn(head)
		}
	}
}
