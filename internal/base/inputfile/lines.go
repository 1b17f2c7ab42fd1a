package inputfile

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"unicode/utf8"
)

// Lines reads a text of any length line by line. Like [Text], it accepts UTF-8, and UTF-16 with a byte order mark.
type Lines struct {
	text   *bufio.Reader
	limit  Limit
	number int // of the line that was read last, from 1
}

// NewLines returns a reader of r that fails at a line of more than limit bytes.
func NewLines(r io.Reader, limit Limit) *Lines {
	return &Lines{text: bufio.NewReader(decode(r)), limit: limit}
}

// Next returns a line with its line break. The last one comes with [io.EOF], and may be empty.
func (l *Lines) Next() ([]byte, error) {
	l.number++
	// A line that is longer than the reader's buffer comes in parts, which are joined once at the end. Growing one slice
	// would copy it again and again, and need several times the limit in memory.
	var parts [][]byte
	for size := Limit(0); ; {
		part, err := l.text.ReadSlice('\n')
		size += Limit(len(part))
		if size > l.limit {
			return nil, fmt.Errorf("line %d: %w", l.number, TooLargeError{l.limit})
		}
		if !errors.Is(err, bufio.ErrBufferFull) {
			line := bytes.Join(append(parts, part), nil)
			// A file that was cut off in the middle of a character is still UTF-8, and its other lines are whole.
			if !isText(bytes.TrimRight(line, string(utf8.RuneError))) {
				return nil, NotUTF8Error{Line: l.number}
			}
			return line, err
		}
		parts = append(parts, bytes.Clone(part)) // the next read overwrites part
	}
}

// spoolInMemory is the size below which Spool needs no file. So most pipes work in a container without a writable
// folder.
const spoolInMemory = 32 << 20

// Spool copies a stream, such as a pipe, so that use can read it twice. A large one goes to a private temporary file.
// None of its lines may then exceed limit, which keeps an endless stream without line breaks from filling the disk. A
// small one is not checked.
func Spool(r io.Reader, limit Limit, use func(io.ReadSeeker) error) error {
	head, err := io.ReadAll(io.LimitReader(r, spoolInMemory))
	if err != nil {
		return err
	}
	if len(head) < spoolInMemory {
		return use(bytes.NewReader(head))
	}
	r = io.MultiReader(bytes.NewReader(head), r)
	file, err := os.CreateTemp("", "holdfast-")
	if err != nil {
		return fmt.Errorf("a pipe of 32 MiB or more needs a temporary file: set TMPDIR, or give a file: %w", err)
	}
	// Remove the file at once, so that nothing stays behind after a kill. It remains usable while it is open. On Windows
	// the removal fails until it is closed, so it is tried again after the Close below (defers run in reverse).
	if os.Remove(file.Name()) != nil {
		defer func() { _ = os.Remove(file.Name()) }()
	}
	defer func() { _ = file.Close() }()
	// Reading the lines checks their length, and the TeeReader fills the file.
	lines := NewLines(io.TeeReader(r, file), limit)
	for err == nil {
		_, err = lines.Next()
	}
	if !errors.Is(err, io.EOF) {
		return err
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	return use(file)
}
