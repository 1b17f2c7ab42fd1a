package browsecmd

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/triage"
)

const (
	// shortTraceLines is how much of a stack trace peek and try print. holdfast show prints all.
	shortTraceLines = 8

	// automaticColumns is how many fields the table has at most, unless the user chooses them.
	automaticColumns = 3
)

// peekPrinter prints the messages of holdfast peek. Bodies that differ in one field are hard to compare, so a table of
// the fields that differ follows them. If the user has chosen fields, it prints only the table.
type peekPrinter struct {
	*cmdutil.Runtime
	detail       triage.Detail
	chosenFields []string // of --columns

	rowLabels [][]string            // the first two cells of each row: its position and its id
	rows      map[int64]columns.Row // the fields of each message, by its index in rowLabels
}

func newPeekPrinter(r *cmdutil.Runtime, bodyBytes int, chosen []string) *peekPrinter {
	return &peekPrinter{Runtime: r, detail: triage.Detail{Body: true, Bytes: bodyBytes, Text: true}, chosenFields: chosen, rows: map[int64]columns.Row{}}
}

// add prints m, keeps its fields for the table, or both. JSON has no table, so there the chosen fields are printed at
// once.
func (p *peekPrinter) add(m *broker.Stored) error {
	if len(p.chosenFields) == 0 {
		if err := p.printMessage(m); err != nil {
			return err
		}
		if isTableFull := len(p.rowLabels) == columns.SampleSize; isTableFull || p.JSON() {
			return nil
		}
	}
	e := queuesession.EntryOf(p.Runtime, m, p.detail)
	row := p.Hiding().Columns(m, &e)
	if len(p.chosenFields) > 0 {
		_, row = columns.Select(row, p.chosenFields) // The first result, the cells, is for printTable.
	} else {
		delete(row, "body") // It was just printed.
	}
	if p.JSON() {
		return p.EmitJSON(struct {
			triage.Entry
			Columns columns.Row `json:"columns"`
		}{e, row})
	}
	p.rows[int64(len(p.rowLabels))] = row
	p.rowLabels = append(p.rowLabels, []string{fmt.Sprint("#", e.Position), render.Printable(render.OrDash(e.ID))})
	return nil
}

// printMessage prints the start of the body and of the error.
func (p *peekPrinter) printMessage(m *broker.Stored) error {
	e := queuesession.EntryOf(p.Runtime, m, p.detail)
	if p.JSON() {
		return p.EmitJSON(e)
	}
	if isFirst := len(p.rowLabels) == 0; !isFirst {
		fmt.Fprintln(p.Stdout)
	}
	head := fmt.Sprintf("#%d %s %s", e.Position, render.OrDash(e.ID), reasonLabel(m, e))
	fmt.Fprintln(p.Stdout, p.Heading(render.Printable(head)))
	for _, text := range []*string{&e.Error, &e.Cause, &e.FirstError} {
		*text = fingerprint.Excerpt(*text, shortTraceLines)
	}
	details := render.Details{W: p.Stdout}
	details.Body(e, p.detail)
	details.Failure(e, p.Now())
	return nil
}

func (p *peekPrinter) printTable() error {
	names := p.chosenFields
	if len(names) == 0 {
		names = columns.Differing(p.rows, automaticColumns)
		if len(names) > 0 {
			fmt.Fprintln(p.Stdout)
		}
	}
	if len(names) == 0 || len(p.rowLabels) == 0 {
		return nil
	}
	t := render.Table{Headers: []string{"#", "ID"}}
	for _, name := range names {
		t.Headers = append(t.Headers, render.Printable(name))
	}
	for i := 1; i < len(t.Headers)-1; i++ { // all columns but the first and the last
		t.Shrinkable = append(t.Shrinkable, i)
	}
	for i, line := range p.rowLabels {
		cells, _ := columns.Select(p.rows[int64(i)], names)
		for _, cell := range cells {
			line = append(line, render.Printable(cell))
		}
		t.AddRow(line...)
	}
	return p.PrintTable(&t)
}
