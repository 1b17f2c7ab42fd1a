package searchcmd

import (
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storebackend"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/triage"
)

// Peek prints the oldest stored messages of f with the first bytes of their bodies. With columns, or if there are none, it
// answers as holdfast messages does.
func Peek(ctx context.Context, d *storesession.Session, f failures.Filter, limit, bytes int, columns []string) error {
	defer d.WarnIfIncomplete()
	numbers, _, err := d.SelectNumbers(ctx, f, limit)
	if err != nil {
		return err
	}
	if len(numbers) == 0 || len(columns) > 0 {
		return listMessages(ctx, d, f, storesession.PageFlags{Paging: failures.Paging{Size: len(numbers)}}, columns...)
	}
	for _, number := range numbers {
		m, err := d.Messages.Open(ctx, number, bytes)
		if err != nil {
			return err
		}
		d.Hide(&m, triage.Detail{Headers: true, Body: true, Text: true, Bytes: bytes})
		peekAt(d, &m, bytes)
	}
	d.Suggest("list all", d.Command("messages", f))
	return nil
}

func peekAt(d *storesession.Session, m *storebackend.Message, bytes int) {
	defer d.ReportWithheld(m, false)
	e := m.Entry
	e.Group = m.Group
	e.Position = int(m.Number)
	e.DeletedBy = ""
	if d.JSON() {
		d.EmitIfJSON(e)
		return
	}
	d.PrintTitle(fmt.Sprintf("message %d%s: %s", m.Number, render.UnlessZero(", id ", m.ID), m.Error))
	if m.Stored != nil {
		v := render.Details{W: d.Stdout}
		v.Body(e, triage.Detail{Body: true, Text: true, Bytes: bytes})
	}
}
