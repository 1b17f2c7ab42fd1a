package render

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/rivo/uniseg"
)

const (
	// ShortList is how many items are listed unless the user asks for more.
	ShortList = 10

	// MaxGroups is how many groups the text output lists.
	MaxGroups = 20
)

// Table aligns columns. The last one takes the remaining width, and the columns in Shrinkable make
// room for it.
type Table struct {
	Headers    []string
	Shrinkable []int
	Rows       [][]string
}

// AddRow appends a row.
func (t *Table) AddRow(cells ...string) { t.Rows = append(t.Rows, cells) }

// DropColumn takes a column out.
func (t *Table) DropColumn(head string) {
	i := slices.Index(t.Headers, head)
	t.Headers = slices.Delete(t.Headers, i, i+1)
	for n, row := range t.Rows {
		t.Rows[n] = slices.Delete(row, i, i+1)
	}
}

// DropEmptyColumns takes out each column that has only blanks and dashes.
func (t *Table) DropEmptyColumns() {
	for i, head := range slices.Backward(slices.Clone(t.Headers)) {
		if !slices.ContainsFunc(t.Rows, func(row []string) bool { return row[i] != "" && row[i] != "-" }) {
			t.DropColumn(head)
		}
	}
}

// Write prints the table at most width columns wide; 0 is no limit.
func (t *Table) Write(w io.Writer, width int, heading func(string) string) error {
	widths := make([]int, len(t.Headers))
	for _, row := range append([][]string{t.Headers}, t.Rows...) {
		for i, cell := range row {
			widths[i] = max(widths[i], uniseg.StringWidth(cell))
		}
	}
	if width > 0 {
		t.shrink(widths, width)
	}
	if _, err := fmt.Fprintln(w, heading(formatRow(t.Headers, widths, width))); err != nil {
		return err
	}
	for _, row := range t.Rows {
		if _, err := fmt.Fprintln(w, formatRow(row, widths, width)); err != nil {
			return err
		}
	}
	return nil
}

func formatRow(cells []string, widths []int, width int) string {
	var b strings.Builder
	for i, cell := range cells {
		if i == len(cells)-1 {
			b.WriteString(cell)
			break
		}
		b.WriteString(Pad(Truncate(cell, widths[i]), widths[i]) + "  ")
	}
	return Truncate(strings.TrimRight(b.String(), " "), width)
}

// shrink keeps a column of long words (a routing key may have 255 characters)
// from pushing the last one off the screen.
func (t *Table) shrink(widths []int, width int) {
	const leastLast, leastElastic = 24, 8
	total := 2 * (len(widths) - 1)
	for _, w := range widths[:len(widths)-1] {
		total += w
	}
	for over := total + leastLast - width; over > 0; over-- {
		widest := -1
		for _, i := range t.Shrinkable {
			if widths[i] > leastElastic && (widest < 0 || widths[i] > widths[widest]) {
				widest = i
			}
		}
		if widest < 0 {
			return
		}
		widths[widest]--
	}
}
