package cmdutil

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
)

// Printer writes a command's output and asks its questions.
type Printer struct {
	Env
	Output string // OutputText, OutputJSON or OutputCSV
	Yes    bool   // the answer to every question
}

// JSON reports whether --output is json.
func (s *Printer) JSON() bool { return s.Output == OutputJSON }

// Notef writes a line to stderr. It escapes the text, because names in it are untrusted.
func (s *Printer) Notef(format string, args ...any) {
	fmt.Fprintln(s.Stderr, render.Printable(fmt.Sprintf(format, args...)))
}

// Warnf writes an escaped warning to stderr.
func (s *Printer) Warnf(format string, args ...any) {
	fmt.Fprintf(s.Stderr, "%s %s\n", s.colourStderr("holdfast: warning:", Yellow), render.Printable(fmt.Sprintf(format, args...)))
}

// EmitJSON writes one object as one line.
func (s *Printer) EmitJSON(v any) error {
	lines := json.NewEncoder(textfmt.TerminalJSON(s.Stdout))
	lines.SetEscapeHTML(false)
	return lines.Encode(v)
}

// ANSI escape sequences.
const (
	Bold       = "\x1b[1m"
	Yellow     = "\x1b[33m"
	faint      = "\x1b[2m"
	ResetStyle = "\x1b[0m"
)

// colourStderr colours text on stderr, where that is a terminal and NO_COLOR is not
// set.
func (s *Printer) colourStderr(text, colour string) string {
	if !s.StderrTerminal || s.Getenv("NO_COLOR") != "" {
		return text
	}
	return colour + text + ResetStyle
}

// Heading makes text bold on stdout, under the same conditions.
func (s *Printer) Heading(text string) string {
	if !s.StdoutTerminal || s.Getenv("NO_COLOR") != "" {
		return text
	}
	return Bold + text + ResetStyle
}

// Dim makes text on stdout grey, where [Printer.Heading] makes it bold.
func (s *Printer) Dim(text string) string {
	if !s.StdoutTerminal || s.Getenv("NO_COLOR") != "" {
		return text
	}
	return faint + text + ResetStyle
}

// errDeclined ends a command whose question the user answered with no.
var errDeclined = Incomplete("nothing was done")

// Confirm asks for a yes on a terminal, and succeeds anywhere else. A destructive command must require
// --yes itself.
func (s *Printer) Confirm(ctx context.Context, format string, args ...any) error {
	if s.Yes || !s.StdinTerminal {
		return nil
	}
	if a := strings.ToLower(s.Ask(ctx, fmt.Sprintf(format, args...)+" [y/N]")); a != "y" && a != "yes" {
		return errDeclined
	}
	return nil
}

// Ask returns the line that a person types, or nothing if ctx ends first.
func (s *Printer) Ask(ctx context.Context, question string) string {
	fmt.Fprintf(s.Stderr, "%s ", render.Printable(question))
	answer := make(chan string, 1)
	go func() {
		// It stays behind when ctx ends first: a read of a terminal cannot be
		// interrupted, and the process ends soon.
		line, _ := bufio.NewReader(s.Stdin).ReadString('\n')
		answer <- strings.TrimSpace(line)
	}()
	select {
	case <-ctx.Done():
		s.Notef("")
		return ""
	case a := <-answer:
		return a
	}
}

// PrintTable prints a table as wide as the terminal.
func (s *Printer) PrintTable(t *render.Table) error {
	width := 0
	if s.StdoutTerminal {
		width = s.Width
	}
	return t.Write(s.Stdout, width, s.Heading)
}

// TextWidth is how wide text may be; 0 is no limit.
func (s *Printer) TextWidth() int {
	if s.StdoutTerminal {
		return s.Width
	}
	return 0
}

// WriteBody writes the exact bytes of a body. On a terminal it escapes them, because they may contain
// control sequences.
func (s *Printer) WriteBody(body []byte) error {
	if s.StdoutTerminal {
		s.Notef("escaped for the terminal; a file or a pipe gets the exact bytes")
		body = []byte(render.PrintableBody(body, ""))
	}
	_, err := s.Stdout.Write(body)
	return err
}

// PrintResult prints line as JSON, or else text. It returns an error if rows were kept or ids were
// missing.
func (s *Printer) PrintResult(line any, text string, kept, missing int) error {
	var err error
	if s.JSON() {
		err = s.EmitJSON(line)
	} else {
		_, err = fmt.Fprintln(s.Stdout, text)
	}
	switch {
	case err != nil:
		return err
	case missing > 0:
		return Incomplete(fmt.Sprintf("%d of the ids are not there, or not in that state: see holdfast outbox show ID", missing))
	case kept > 0:
		return Incomplete("the command could not do all that you asked")
	}
	return nil
}
