package triage

import (
	"bytes"
	"errors"
	"io"
	"regexp"

	"github.com/holdfast-mq/holdfast/internal/base/inputfile"
)

var (
	errExportIsArray    = errors.New(`triage: the file is a JSON array, but an export has one message on each line: use the original, or convert it with jq -c ".[]"`)
	errExportIsIndented = errors.New(`triage: the file is indented JSON, but an export has one message on each line: use the original, or convert it with jq -c "."`)

	startOfArray = regexp.MustCompile(`^\[\s*(\{|$)`)
)

// exportLines reads an export line by line. If a tool has reformatted the file as an array or as indented JSON, every
// line would be invalid. So it checks the first line, and then returns one error that explains the mistake.
type exportLines struct {
	lines         *inputfile.Lines
	formatChecked bool // the first line that is not blank has been checked

	// readAhead returns the next line, if that has been read already.
	readAhead func() ([]byte, error)
}

func newExportLines(r io.Reader) *exportLines {
	return &exportLines{lines: inputfile.NewLines(r, inputfile.Line)}
}

// next returns the next line. At the end of the file, it may return a last line together with [io.EOF].
func (e *exportLines) next() ([]byte, error) {
	if read := e.readAhead; read != nil {
		e.readAhead = nil
		return read()
	}
	line, err := e.lines.Next()
	if e.formatChecked {
		return line, err
	}
	text := bytes.TrimSpace(line)
	e.formatChecked = len(text) > 0
	switch {
	case startOfArray.Match(text):
		return nil, errExportIsArray
	case string(text) == "{" && err == nil:
		// This is indented JSON, or else a line that was cut off. Only indented JSON goes on with a quoted name.
		second, secondErr := e.lines.Next()
		if bytes.HasPrefix(bytes.TrimSpace(second), []byte(`"`)) {
			return nil, errExportIsIndented
		}
		e.readAhead = func() ([]byte, error) { return second, secondErr }
	}
	return line, err
}
