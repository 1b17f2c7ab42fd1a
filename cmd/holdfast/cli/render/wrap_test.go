package render

import (
	"strings"
	"testing"
)

func TestWrap(t *testing.T) {
	for _, tc := range []struct {
		text  string
		width int
		want  string
	}{
		{"", 10, ""},
		{"one two three", 7, "one two|three"},
		{"averyveryverylongword", 5, "averyveryverylongword"},
		{"holdfast parked orders --from x", 8, "holdfast parked orders --from x"},
		{"äöü äöü", 3, "äöü|äöü"},
		{"one two", -3, "one|two"},
	} {
		if got := strings.Join(wrapWords(tc.text, tc.width), "|"); got != tc.want {
			t.Errorf("%q in %d: %q", tc.text, tc.width, got)
		}
	}
}
