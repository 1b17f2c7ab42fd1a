package cmdutil

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// Printer writes a command's output and asks its questions.
type Printer struct {
	Env
	Output string // OutputText, OutputJSON or OutputCSV
	Yes    bool   // --yes: every question counts as answered with yes
}

// JSON reports whether --output is json.
func (p *Printer) JSON() bool { return p.Output == OutputJSON }

// Notef writes a line to stderr. It escapes the text, because names in it are untrusted.
func (p *Printer) Notef(format string, args ...any) {
	fmt.Fprintln(p.Stderr, render.Printable(fmt.Sprintf(format, args...)))
}

// Warnf writes an escaped warning to stderr.
func (p *Printer) Warnf(format string, args ...any) {
	fmt.Fprintf(p.Stderr, "%s %s\n", p.colourStderr("holdfast: warning:", Yellow), render.Printable(fmt.Sprintf(format, args...)))
}

// EmitJSON writes one object as one line.
func (p *Printer) EmitJSON(v any) error {
	encoder := json.NewEncoder(textfmt.TerminalJSON(p.Stdout))
	encoder.SetEscapeHTML(false)
	return encoder.Encode(v)
}

// ANSI escape sequences.
const (
	Bold       = "\x1b[1m"
	Yellow     = "\x1b[33m"
	faint      = "\x1b[2m"
	ResetStyle = "\x1b[0m"
)

// colourStderr colours text if stderr is a terminal and NO_COLOR is not set.
func (p *Printer) colourStderr(text, colour string) string {
	if !p.StderrTerminal || p.Getenv("NO_COLOR") != "" {
		return text
	}
	return colour + text + ResetStyle
}

// Heading makes text bold if stdout is a terminal and NO_COLOR is not set.
func (p *Printer) Heading(text string) string {
	if !p.StdoutTerminal || p.Getenv("NO_COLOR") != "" {
		return text
	}
	return Bold + text + ResetStyle
}

// Dim makes text grey, under the same conditions as [Printer.Heading].
func (p *Printer) Dim(text string) string {
	if !p.StdoutTerminal || p.Getenv("NO_COLOR") != "" {
		return text
	}
	return faint + text + ResetStyle
}

// errDeclined ends a command whose question the user answered with no.
var errDeclined = Incomplete("nothing was done")

// Confirm asks a question, and returns an error unless the user answers yes. With --yes, or if stdin is no terminal, it
// succeeds without asking. So a destructive command must itself require --yes in a script.
func (p *Printer) Confirm(ctx context.Context, format string, args ...any) error {
	if p.Yes || !p.StdinTerminal {
		return nil
	}
	if answer := strings.ToLower(p.Ask(ctx, fmt.Sprintf(format, args...)+" [y/N]")); answer != "y" && answer != "yes" {
		return errDeclined
	}
	return nil
}

// Ask returns the line that a person types, or nothing if ctx ends first.
func (p *Printer) Ask(ctx context.Context, question string) string {
	fmt.Fprintf(p.Stderr, "%s ", render.Printable(question))
	answer := make(chan string, 1)
	go func() {
		// This goroutine leaks if ctx ends first. A read of a terminal cannot be interrupted, and the process ends
		// soon.
		line, _ := bufio.NewReader(p.Stdin).ReadString('\n')
		answer <- strings.TrimSpace(line)
	}()
	select {
	case <-ctx.Done():
		p.Notef("") // ends the question's line
		return ""
	case a := <-answer:
		return a
	}
}

// PrintTable prints a table as wide as the terminal.
func (p *Printer) PrintTable(t *render.Table) error {
	return t.Write(p.Stdout, p.TextWidth(), p.Heading)
}

// TextWidth is how wide text may be; 0 is no limit.
func (p *Printer) TextWidth() int {
	if p.StdoutTerminal {
		return p.Width
	}
	return 0
}

// WriteBody writes the exact bytes of a body. On a terminal it escapes them, because they may contain
// control sequences.
func (p *Printer) WriteBody(body []byte) error {
	if p.StdoutTerminal {
		p.Notef("escaped for the terminal; a file or a pipe gets the exact bytes")
		body = []byte(render.PrintableBody(body, ""))
	}
	_, err := p.Stdout.Write(body)
	return err
}

// PrintResult prints the result of a command: jsonResult with --output json, and text otherwise.
//
// The two counts are for a command that changes rows, such as those of the outbox. unchanged counts the selected rows
// that it could not change, and missingIDs the user's ids that match no suitable row. If either is positive,
// PrintResult returns an error after it has printed.
func (p *Printer) PrintResult(jsonResult any, text string, unchanged, missingIDs int) error {
	var err error
	if p.JSON() {
		err = p.EmitJSON(jsonResult)
	} else {
		_, err = fmt.Fprintln(p.Stdout, text)
	}
	switch {
	case err != nil:
		return err
	case missingIDs > 0:
		return Incomplete(fmt.Sprintf("%d of the ids are not there, or not in that state: see holdfast outbox show ID", missingIDs))
	case unchanged > 0:
		return Incomplete("the command could not do all that you asked")
	}
	return nil
}
