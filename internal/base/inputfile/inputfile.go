// Package inputfile reads the files that users give to Holdfast, up to a limit.
package inputfile

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"os"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Limit is a size in bytes.
type Limit int64

// The limits that docs/reference/settings.md states.
const (
	Small    Limit = 1 << 20   // settings and secrets
	PEM      Limit = 4 << 20   // certificates and keys
	Document Limit = 128 << 20 // manifests, definitions and baselines
	Body     Limit = 128 << 20 // a message body
	Line     Limit = 256 << 20 // a line of an export, with its body in Base64
)

// TooLargeError reports input over its limit.
type TooLargeError struct{ Limit Limit }

func (e TooLargeError) Error() string { return fmt.Sprintf("it is larger than %d MiB", e.Limit>>20) }

// NotUTF8Error reports text in another encoding. To read it anyway would change its names and ids.
type NotUTF8Error struct{ Line int }

func (e NotUTF8Error) Error() string {
	return fmt.Sprintf("line %d is not UTF-8: save the file as UTF-8", e.Line)
}

// Text returns a file as UTF-8 without a byte order mark. Its errors are of type [*fs.PathError].
func Text(path string, limit Limit) ([]byte, error) {
	text, err := UncheckedText(path, limit)
	if err != nil {
		return nil, err
	}
	if err := checkText(text); err != nil {
		return nil, &fs.PathError{Op: "read", Path: path, Err: err}
	}
	return text, nil
}

// UncheckedText is like [Text], but passes on what is not UTF-8. It suits PEM, whose parser skips the text between
// blocks, which tools write in any encoding.
func UncheckedText(path string, limit Limit) ([]byte, error) {
	data, err := Bytes(path, limit)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(decode(bytes.NewReader(data)))
}

// Bytes returns a file unchanged. Its errors are of type [*fs.PathError].
func Bytes(path string, limit Limit) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // it was only read
	tooLarge := &fs.PathError{Op: "read", Path: path, Err: TooLargeError{limit}}
	if info, err := file.Stat(); err == nil && info.Size() > int64(limit) {
		return nil, tooLarge
	}
	data, err := io.ReadAll(io.LimitReader(file, int64(limit)+1))
	if Limit(len(data)) > limit {
		return nil, tooLarge
	}
	return data, err
}

// ReadText returns a stream as [Text] returns a file.
func ReadText(r io.Reader, limit Limit) ([]byte, error) {
	text, err := ReadAll(decode(r), limit)
	if err != nil {
		return nil, err
	}
	return text, checkText(text)
}

// ReadAll returns a stream unchanged.
func ReadAll(r io.Reader, limit Limit) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(r, int64(limit)+1))
	if Limit(len(data)) > limit {
		return nil, TooLargeError{limit}
	}
	return data, err
}

// decode removes a byte order mark, and converts the UTF-16 that it may announce.
func decode(r io.Reader) io.Reader { return transform.NewReader(r, unicode.BOMOverride(transform.Nop)) }

func checkText(text []byte) error {
	number := 0
	for line := range bytes.Lines(text) {
		if number++; !isText(line) {
			return NotUTF8Error{Line: number}
		}
	}
	return nil
}

// isText also refuses zero bytes, because UTF-16 without a byte order mark is often valid UTF-8.
func isText(line []byte) bool { return utf8.Valid(line) && bytes.IndexByte(line, 0) < 0 }
