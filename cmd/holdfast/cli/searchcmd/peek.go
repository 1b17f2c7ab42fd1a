package searchcmd

import (
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/triage"
)

// Peek prints the oldest stored messages that match f, with the first bodyBytes of their bodies. If the user has chosen
// columns, or if nothing matches, it answers as holdfast messages does.
func Peek(ctx context.Context, session *storesession.Session, f failures.Filter, limit, bodyBytes int, columns []string) error {
	defer session.WarnIfIncomplete()
	numbers, _, err := session.SelectNumbers(ctx, f, limit) // it has warned of the messages that it could not check
	if err != nil {
		return err
	}
	if len(numbers) == 0 || len(columns) > 0 {
		return listMessages(ctx, session, f, storesession.PageFlags{Paging: failures.Paging{Size: len(numbers)}}, columns...)
	}
	for _, number := range numbers {
		m, err := session.Messages.Open(ctx, number, bodyBytes)
		if err != nil {
			return err
		}
		session.Hide(&m, triage.Detail{Headers: true, Body: true, Text: true, Bytes: bodyBytes})
		printPeeked(session, &m, bodyBytes)
	}
	unstored, err := session.Failed().Unstored(ctx, f)
	if err != nil {
		return err
	}
	if unstored.HeldCount > 0 {
		session.Notef("this leaves out %s", textfmt.Amount(unstored.HeldCount, "held message"))
	}
	PrintNotes(session, unstored.Notes)
	session.Suggest("list all", session.Command("messages", f))
	return nil
}

func printPeeked(session *storesession.Session, m *storebackend.Message, bodyBytes int) {
	const onlyBody = false
	defer session.ReportWithheld(m, onlyBody)
	entry := storedEntry(m)
	if session.JSON() {
		session.EmitIfJSON(entry)
		return
	}
	session.PrintTitle(fmt.Sprintf("message %d%s: %s", m.Number, render.UnlessZero(", id ", m.ID), m.Error))
	if m.Stored != nil {
		out := render.Details{W: session.Stdout}
		out.Body(entry, triage.Detail{Body: true, Text: true, Bytes: bodyBytes})
	}
}
