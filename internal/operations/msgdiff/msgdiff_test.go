package msgdiff

import (
	"slices"
	"strings"
	"testing"
)

func TestDifference_is_truncated_to_keep_the_prompt_visible(t *testing.T) {
	t.Parallel()
	if lines := diffLines(nil, make([]string, 1000), maxLines); len(lines) != maxLines+1 || lines[maxLines] != "+ … and 970 more lines" {
		t.Errorf("%d lines, at last %q", len(lines), lines[len(lines)-1])
	}
	if lines := Readable([]byte{0xff, '\n', '\n'}); len(lines) != 1 || !strings.HasPrefix(lines[0], "(3 bytes of binary data") {
		t.Errorf("%q", lines)
	}
}

func TestDifference(t *testing.T) {
	t.Parallel()
	lines := func(s string) []string { return strings.Split(s, "") }
	for _, tc := range []struct{ before, after, want string }{
		{"abc", "abc", ""},
		{"abcdefg", "abcxefg", " b, c,-d,+x, e, f"},
		{"a", "", "-a"},
		{"abcdefghi", "xbcdefghyz", "-a,+x, b, c, …, g, h,-i,+y,+z"},
		{"abc", "xby", "-a,+x, b,-c,+y"},
		{"aab", "aaab", " a, a,+a, b"},
		{"ab", "abc", " a, b,+c"},
	} {
		got := diffLines(lines(tc.before), lines(tc.after), maxLines)
		for i := range got {
			got[i] = strings.Replace(got[i], " ", "", 1)
			if got[i][0] != '-' && got[i][0] != '+' {
				got[i] = " " + strings.TrimSpace(got[i])
			}
		}
		want := strings.Split(tc.want, ",")
		if tc.want == "" {
			want = nil
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s to %s: %q, not %q", tc.before, tc.after, got, want)
		}
	}
}

func TestIndented_leaves_a_deep_body_alone(t *testing.T) {
	t.Parallel()
	deep := strings.Repeat(`["]",`, 5000) + "1" + strings.Repeat("]", 5000)
	if text, did := Indented([]byte(deep)); did || string(text) != deep {
		t.Errorf("%d bytes have become %d", len(deep), len(text))
	}
	if text, _ := Indented([]byte(`{"[[\"":2272963852315277554}`)); string(text) != "{\n  \"[[\\\"\": 2272963852315277554\n}" {
		t.Errorf("%s", text)
	}
}
