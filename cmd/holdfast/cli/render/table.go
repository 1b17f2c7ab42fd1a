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

// Table prints rows in aligned columns. The last column takes the remaining width of the terminal.
type Table struct {
	Headers    []string
	Shrinkable []int // the indexes of the columns that may be cut to make room for the last one
	Rows       [][]string
}

// AddRow appends a row.
func (t *Table) AddRow(cells ...string) { t.Rows = append(t.Rows, cells) }

// DropColumn removes the column with this header, which must exist. It does not adjust the indexes in Shrinkable, so
// set those afterwards.
func (t *Table) DropColumn(header string) {
	i := slices.Index(t.Headers, header)
	t.Headers = slices.Delete(t.Headers, i, i+1)
	for n, row := range t.Rows {
		t.Rows[n] = slices.Delete(row, i, i+1)
	}
}

// DropEmptyColumns drops each column that has only blanks and dashes, as [Table.DropColumn] does.
func (t *Table) DropEmptyColumns() {
	for i, header := range slices.Backward(slices.Clone(t.Headers)) {
		hasValue := func(row []string) bool { return row[i] != "" && row[i] != "-" }
		if !slices.ContainsFunc(t.Rows, hasValue) {
			t.DropColumn(header)
		}
	}
}

// Write prints the table at most maxWidth characters wide; 0 is no limit. heading styles the line of headers.
func (t *Table) Write(w io.Writer, maxWidth int, heading func(string) string) error {
	widths := make([]int, len(t.Headers))
	for _, row := range append([][]string{t.Headers}, t.Rows...) {
		for i, cell := range row {
			widths[i] = max(widths[i], uniseg.StringWidth(cell))
		}
	}
	if maxWidth > 0 {
		t.shrink(widths, maxWidth)
	}
	if _, err := fmt.Fprintln(w, heading(formatRow(t.Headers, widths, maxWidth))); err != nil {
		return err
	}
	for _, row := range t.Rows {
		if _, err := fmt.Fprintln(w, formatRow(row, widths, maxWidth)); err != nil {
			return err
		}
	}
	return nil
}

func formatRow(cells []string, widths []int, maxWidth int) string {
	var b strings.Builder
	for i, cell := range cells {
		if i == len(cells)-1 {
			b.WriteString(cell)
			break
		}
		b.WriteString(Pad(Truncate(cell, widths[i]), widths[i]) + "  ")
	}
	return Truncate(strings.TrimRight(b.String(), " "), maxWidth)
}

// shrink narrows the Shrinkable columns in widths, widest first, until the last column has room. Otherwise one wide
// column could push the last off the screen: a routing key may have 255 characters.
func (t *Table) shrink(widths []int, maxWidth int) {
	const minLastWidth, minShrunkWidth = 24, 8
	beforeLast := 2 * (len(widths) - 1) // two spaces follow each column
	for _, w := range widths[:len(widths)-1] {
		beforeLast += w
	}
	for excess := beforeLast + minLastWidth - maxWidth; excess > 0; excess-- { // each round takes one character
		widest := -1
		for _, i := range t.Shrinkable {
			if widths[i] > minShrunkWidth && (widest < 0 || widths[i] > widths[widest]) {
				widest = i
			}
		}
		if widest < 0 {
			return
		}
		widths[widest]--
	}
}
