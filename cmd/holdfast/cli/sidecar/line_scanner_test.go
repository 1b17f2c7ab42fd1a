package sidecar

import (
	"bufio"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

func TestLinesAreWholeHoweverTheyArrive(t *testing.T) {
	const text = "first\r\n\nsecond\n0123456789abcdef and more"
	for limit, want := range map[int][]string{16: {"first", "", "second"}, 64: {"first", "", "second", "0123456789abcdef and more"}} {
		lines := newLineScanner(iotest.OneByteReader(strings.NewReader(text)), limit)
		var got []string
		for lines.Scan() {
			got = append(got, lines.Text())
		}
		if !slices.Equal(got, want) || errors.Is(lines.Err(), bufio.ErrTooLong) != (limit == 16) {
			t.Errorf("with a limit of %d: %q, %v", limit, got, lines.Err())
		}
	}
}
