package sidecar

import (
	"bufio"
	"bytes"
	"io"
)

// newLineScanner searches each byte once. [bufio.ScanLines] begins again after each read, and a pipe gives 64 KiB at a time.
func newLineScanner(r io.Reader, limit int) *bufio.Scanner {
	searched := 0
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, limit)
	lines.Split(func(data []byte, atEOF bool) (advance int, line []byte, err error) {
		if !atEOF && bytes.IndexByte(data[searched:], '\n') < 0 {
			searched = len(data)
			return 0, nil, nil
		}
		searched = 0
		return bufio.ScanLines(data, atEOF)
	})
	return lines
}
