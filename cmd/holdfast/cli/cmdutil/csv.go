package cmdutil

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/csvlist"
)

// CSV reports whether --output is csv.
func (p *Printer) CSV() bool { return p.Output == OutputCSV }

// GivenLimit returns limit if the user has typed --limit, and else 0: a CSV has all rows by default.
func GivenLimit(cmd *cobra.Command, limit int) int {
	if cmd.Flags().Changed("limit") {
		return limit
	}
	return 0
}

// WriteCSV prints the rows that write produces, up to limit; 0 is all. It prints nothing until the list has ended. So a
// command that fails or is killed meanwhile leaves an empty file, and not one that looks whole.
//
// A "gap" is a reason why the list lacks rows, such as a queue that could not be read. The last row names the gaps.
func (r *Runtime) WriteCSV(limit int, write func(*csvlist.Writer) error) error {
	var pending spool
	defer pending.close()
	progress := r.NewProgress("", 0)
	w := csvlist.NewWriter(&pending)
	w.Limit = limit
	w.Progress = func(rows int) {
		progress.Draw(func(time.Time) string { return "read " + textfmt.Amount(int64(rows), "row") + "; Ctrl-C stops it" })
	}
	err := write(w)
	progress.Clear()
	// Reaching the limit is a gap too. But the user has asked for it, so only the other gaps make the command fail.
	gapsWithoutLimit := w.Gaps()
	if errors.Is(err, csvlist.ErrLimit) {
		w.AddGap(csvlist.ErrLimit.Error())
	} else if err != nil {
		return err
	}
	if err := w.Close(); err != nil {
		return err
	}
	if err := r.printCSV(pending.reader()); err != nil {
		return err
	}
	r.Notef("wrote %s", textfmt.Amount(int64(w.Rows()), "row"))
	if gapsWithoutLimit != "" {
		return Incomplete("the list is incomplete, and its last row says so: " + w.Gaps())
	}
	return nil
}

// printCSV copies list to stdout. For a terminal, it drops the byte order mark and escapes control sequences.
func (p *Printer) printCSV(list io.Reader) error {
	if !p.StdoutTerminal {
		_, err := io.Copy(p.Stdout, list)
		return err
	}
	text, err := io.ReadAll(list) // after an error, still print what was read
	for line := range strings.Lines(strings.TrimPrefix(string(text), "\ufeff")) {
		fmt.Fprintln(p.Stdout, render.Printable(strings.TrimRight(line, "\r\n")))
	}
	return err
}

// spoolMemory is how many bytes a spool keeps in memory, so that a short list needs no writable temporary folder.
const spoolMemory = 1 << 20

// spool keeps the beginning of an output in memory, and the rest in a temporary file.
type spool struct {
	head     bytes.Buffer
	file     *os.File
	fileSize int64
}

func (s *spool) Write(p []byte) (n int, err error) {
	if s.head.Len() < spoolMemory {
		return s.head.Write(p)
	}
	if s.file == nil {
		s.file, err = os.CreateTemp("", "holdfast-*.csv")
		if err != nil {
			return 0, fmt.Errorf("a long list needs a temporary file, so set TMPDIR to a writable folder: %w", err)
		}
		// Unlink the open file, so that a kill leaves nothing behind. Windows refuses that, so close tries again.
		_ = os.Remove(s.file.Name())
	}
	n, err = s.file.Write(p)
	s.fileSize += int64(n)
	return n, err
}

func (s *spool) reader() io.Reader {
	if s.file == nil {
		return &s.head
	}
	return io.MultiReader(&s.head, io.NewSectionReader(s.file, 0, s.fileSize))
}

func (s *spool) close() {
	if s.file != nil { // errors do not matter, since the content is no longer needed
		_ = s.file.Close()
		_ = os.Remove(s.file.Name())
	}
}
