// Package csvlist writes lists as CSV for spreadsheets. The command and the console share it, so their files are the
// same. If a list is incomplete, its last row names what it lacks (its "gaps"). Start with [Writer].
package csvlist

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
)

// incompletePrefix begins the last row of a file that lacks something.
const incompletePrefix = "INCOMPLETE: "

// byteOrderMark keeps Excel from reading UTF-8 in a local code page.
const byteOrderMark = "\ufeff"

// ErrLimit ends a list that has more rows than the user has asked for.
var ErrLimit = errors.New("the list has more rows than --limit")

// Writer writes CSV as in RFC 4180. It does not use package encoding/csv, which would change the line ends inside a
// value, and leave semicolons and tabs unquoted. Spreadsheets also split at those.
type Writer struct {
	Limit    int            // the most rows; 0 is all
	Progress func(rows int) // may be nil

	out         *bufio.Writer
	columns     int
	rows        int
	scope       coverage.Scope // has the gaps
	lastingGaps []string       // gaps that only Close adds to scope; see [AddStore]
}

// NewWriter returns a buffered writer, which the caller must close.
func NewWriter(w io.Writer) *Writer { return &Writer{out: bufio.NewWriterSize(w, 64<<10)} }

// Header names the columns. An error of the output is reported by the next Row, or by Close.
func (w *Writer) Header(names ...string) {
	w.columns = len(names)
	_, _ = w.out.WriteString(byteOrderMark)
	_ = w.write(names)
}

// Begun reports whether the header is written.
func (w *Writer) Begun() bool { return w.columns > 0 }

// Row writes one row, or returns [ErrLimit].
func (w *Writer) Row(values ...any) error {
	if w.Limit > 0 && w.rows == w.Limit {
		return ErrLimit
	}
	cells := make([]string, len(values))
	for i, value := range values {
		cells[i] = format(value)
	}
	w.rows++
	if w.Progress != nil {
		w.Progress(w.rows)
	}
	return w.write(cells)
}

// Rows counts the rows below the header.
func (w *Writer) Rows() int { return w.rows }

// AddGap records what the file lacks.
func (w *Writer) AddGap(why string) { w.scope.AddGap(why) }

// addLasting records gaps that may last for good, such as a hold that is not read. They do not make a command fail.
func (w *Writer) addLasting(gaps ...string) { w.lastingGaps = append(w.lastingGaps, gaps...) }

// Gaps is empty if the file is complete.
func (w *Writer) Gaps() string { return strings.Join(w.scope.NotRead, "; ") }

// Close names the gaps in a last row, because a file is passed on without the warnings that came with it.
func (w *Writer) Close() error {
	w.scope.AddGap(w.lastingGaps...)
	if w.Gaps() != "" {
		last := make([]string, max(w.columns, 1))
		last[0] = incompletePrefix + w.Gaps()
		_ = w.write(last) // Flush reports it
	}
	return w.out.Flush()
}

func (w *Writer) write(cells []string) error {
	line := w.out.AvailableBuffer()
	for i, cell := range cells {
		if i > 0 {
			line = append(line, ',')
		}
		cell = escapeForSpreadsheet(cell)
		if strings.ContainsAny(cell, "\",;\t\r\n ") {
			cell = `"` + strings.ReplaceAll(cell, `"`, `""`) + `"`
		}
		line = append(line, cell...)
	}
	_, err := w.out.Write(append(line, "\r\n"...))
	return err
}

func format(value any) string {
	switch v := value.(type) {
	case string:
		return v
	case time.Time:
		if v.IsZero() {
			return ""
		}
		return v.UTC().Format(time.RFC3339)
	}
	return fmt.Sprint(value)
}

// exactDigits is the precision of a spreadsheet's numbers.
const exactDigits = 15

var (
	numberLike  = regexp.MustCompile(`^-?\d+(\.\d+)?([eE][-+]?\d+)?$`)
	plainNumber = regexp.MustCompile(`^-?(0|[1-9]\d*)(\.\d+)?$`)
	formulaLike = regexp.MustCompile(`^(['\t\r\n]|[\s\p{Z}]*[-=+@＝＋－＠])`)
)

// escapeForSpreadsheet puts an apostrophe before a value that a spreadsheet would run as a formula, or would change as
// a number, such as a long id or 007. A value that already begins with an apostrophe gets another, so that a program
// can always remove the first.
func escapeForSpreadsheet(cell string) string {
	cell = strings.ReplaceAll(strings.ToValidUTF8(cell, "\ufffd"), "\x00", "\ufffd")
	if plainNumber.MatchString(cell) {
		digits := len(cell) - strings.Count(cell, "-") - strings.Count(cell, ".")
		if digits <= exactDigits {
			return cell
		}
	}
	if numberLike.MatchString(cell) || formulaLike.MatchString(cell) {
		return "'" + cell
	}
	return cell
}
