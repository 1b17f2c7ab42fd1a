package sidecar

import (
	"bufio"
	"bytes"
	"io"
)

// newLineScanner returns a scanner for lines of up to limit bytes. [bufio.ScanLines] alone searches an unfinished line
// from its start after each read, which is slow for a long line from a pipe that gives 64 KiB at a time. This scanner
// remembers how far it has searched.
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
