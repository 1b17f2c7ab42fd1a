// Package inputfile reads the files that users give to Holdfast, up to a limit.
package inputfile

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"os"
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

// Text returns a file as UTF-8 without a byte order mark. Errors of the file are of type [*fs.PathError].
func Text(path string, limit Limit) ([]byte, error) {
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
func ReadText(r io.Reader, limit Limit) ([]byte, error) { return ReadAll(decode(r), limit) }

// ReadAll returns a stream unchanged.
func ReadAll(r io.Reader, limit Limit) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(r, int64(limit)+1))
	if Limit(len(data)) > limit {
		return nil, TooLargeError{limit}
	}
	return data, err
}
