package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/terminal"
)

// screen is how a command talks to whoever runs it.
type screen struct {
	Env
	output string // outputText or outputJSON
	yes    bool   // the answer to every question
}

func (s *screen) json() bool { return s.output == outputJSON }

// say writes a line for people, on the side of the results. Names in it are a
// stranger's.
func (s *screen) say(format string, args ...any) {
	fmt.Fprintln(s.Stderr, printable(fmt.Sprintf(format, args...)))
}

// warn writes a line that should not be overlooked.
func (s *screen) warn(format string, args ...any) {
	fmt.Fprintf(s.Stderr, "%s %s\n", s.paint("holdfast: warning:", yellow), printable(fmt.Sprintf(format, args...)))
}

// emit writes one object as one line.
func (s *screen) emit(v any) error {
	lines := json.NewEncoder(terminal.JSON(s.Stdout))
	lines.SetEscapeHTML(false)
	return lines.Encode(v)
}

const (
	bold   = "\x1b[1m"
	yellow = "\x1b[33m"
	plain  = "\x1b[0m"
)

// paint colours text on stderr, where that is a terminal and NO_COLOR is not
// set.
func (s *screen) paint(text, colour string) string {
	if !s.StderrTerminal || s.Getenv("NO_COLOR") != "" {
		return text
	}
	return colour + text + plain
}

// heading makes text bold on stdout, under the same conditions.
func (s *screen) heading(text string) string {
	if !s.StdoutTerminal || s.Getenv("NO_COLOR") != "" {
		return text
	}
	return bold + text + plain
}

// declined ends a command that the person did not want after all.
var errDeclined = incomplete("nothing was done")

// confirm asks on a terminal; anywhere else it goes on. A verb for which that
// is too bold asks for --yes itself.
func (s *screen) confirm(ctx context.Context, format string, args ...any) error {
	if s.yes || !s.StdinTerminal {
		return nil
	}
	if a := strings.ToLower(s.ask(ctx, fmt.Sprintf(format, args...)+" [y/N]")); a != "y" && a != "yes" {
		return errDeclined
	}
	return nil
}

// ask returns the line that a person types, or nothing if ctx ends first.
func (s *screen) ask(ctx context.Context, question string) string {
	fmt.Fprintf(s.Stderr, "%s ", printable(question))
	answer := make(chan string, 1)
	go func() {
		// It stays behind when ctx ends first: a read of a terminal cannot be
		// interrupted, and the process ends soon.
		line, _ := bufio.NewReader(s.Stdin).ReadString('\n')
		answer <- strings.TrimSpace(line)
	}()
	select {
	case <-ctx.Done():
		s.say("")
		return ""
	case a := <-answer:
		return a
	}
}

// tabulate prints a table as wide as the terminal.
func (s *screen) tabulate(t *table) error {
	width := 0
	if s.StdoutTerminal {
		width = s.Width
	}
	return t.write(s.Stdout, width, s.heading)
}

// width is how wide text may be; 0 is no limit.
func (s *screen) width() int {
	if s.StdoutTerminal {
		return s.Width
	}
	return 0
}

// writeBody writes a body as it is, but to a terminal, which would obey it.
func (s *screen) writeBody(body []byte) error {
	if s.StdoutTerminal {
		s.say("escaped for the terminal; a file or a pipe gets the exact bytes")
		body = []byte(printableBody(body, ""))
	}
	_, err := s.Stdout.Write(body)
	return err
}

// result prints what was done, and turns less than was asked into an error:
// kept rows, and ids that no row has.
func (s *screen) result(line any, text string, kept, missing int) error {
	var err error
	if s.json() {
		err = s.emit(line)
	} else {
		_, err = fmt.Fprintln(s.Stdout, text)
	}
	switch {
	case err != nil:
		return err
	case missing > 0:
		return incomplete(fmt.Sprintf("%d of the ids are not there, or not in that state: see holdfast outbox show ID", missing))
	case kept > 0:
		return incomplete("the command could not do all that you asked")
	}
	return nil
}
