package searchcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
)

// listWithColumns prints messages with the chosen fields, or else with those that differ.
func listWithColumns(ctx context.Context, d *storesession.Session, all []failures.Summary, states bool, names []string) error {
	rows, err := d.Messages.Fields(ctx, all)
	if err != nil {
		return err
	}
	if len(names) == 0 && !d.JSON() {
		names = columns.Differing(rows, roomForColumns(d, all))
	}
	var heads []string
	for _, name := range names {
		heads = append(heads, render.Printable(name))
	}
	t := render.Table{Headers: slices.Concat([]string{"NUMBER", "ID", "STATE", "AGE", "QUEUE", "REASON"}, heads, []string{"ERROR"})}
	for _, m := range all {
		cells, values := columns.Select(rows[m.Number], names)
		d.EmitIfJSON(struct {
			storesession.LineType
			failures.Summary
			Columns map[string]string `json:"columns,omitempty"`
		}{storesession.LineType{Type: "stored"}, m, values})
		if !states {
			m.State = ""
		}
		if m.MaybeTwice {
			m.Error = "(may be here twice) " + m.Error
		}
		fixed := []string{fmt.Sprint(m.Number), m.ID, storesession.DisplayName(m.State), ageUnless(d, m.Undated, m.FailedAt), cmp.Or(m.Queue, "(unknown)"), m.Reason}
		t.AddRow(slices.Concat(fixed, cells, []string{m.Error})...)
	}
	if d.StdoutTerminal && !d.JSON() && len(all) > 1 {
		printConstantColumns(d, &t)
	}
	d.PrintRows(t, append(heads, "ID", "QUEUE")...)
	return nil
}

// roomForColumns leaves a narrow terminal's room to the errors, if those differ.
func roomForColumns(d *storesession.Session, all []failures.Summary) int {
	const wide = 120
	if d.StdoutTerminal && d.TextWidth() < wide && slices.ContainsFunc(all, func(m failures.Summary) bool { return m.Error != all[0].Error }) {
		return 1
	}
	return 3
}

// printConstantColumns states once what all rows share, and takes it out of the table.
func printConstantColumns(d *storesession.Session, t *render.Table) {
	for _, head := range []string{"ERROR", "QUEUE", "REASON"} {
		i := slices.Index(t.Headers, head)
		if first := t.Rows[0][i]; first != "" && !slices.ContainsFunc(t.Rows, func(row []string) bool { return row[i] != first }) {
			d.Printf("%s", render.Truncate(render.Printable(fmt.Sprintf("%s %s", "all shown have the "+strings.ToLower(head)+":", first)), d.TextWidth()))
			t.DropColumn(head)
		}
	}
}

func printCommon(d *storesession.Session, c *columns.Common, group string) {
	if c == nil {
		return
	}
	if len(c.Shared) > 0 {
		d.Printf("")
		d.Printf("Of the failed messages, %s have", c.Subject())
	}
	for _, f := range c.Shared {
		d.Printf("  %s", render.Printable(f.Name+": "+f.Values[0].Value))
	}
	if len(c.Varying) == 0 {
		return
	}
	d.Printf("")
	d.Printf("Differences among %s", c.Subject())
	for _, f := range c.Varying {
		var shares []string
		for _, s := range f.Values {
			shares = append(shares, fmt.Sprintf("%s (%d)", s.Value, s.Count))
		}
		d.Printf("  %s", render.Printable(f.Name+": "+strings.Join(shares, ", ")+render.UnlessZero(", missing in ", f.Missing)))
	}
	d.Notef("")
	d.Suggest("split it", d.Command("groups split "+group+" "+render.Printable(textfmt.ShellWord(c.Varying[0].Name)), ""))
}
