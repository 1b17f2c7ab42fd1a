package fingerprint

import (
	"os"
	"strings"
	"testing"
)

type sample struct{ group, text string }

// samples reads testdata/errors.txt.
func samples(t testing.TB) (all []sample) {
	t.Helper()
	content, err := os.ReadFile("testdata/errors.txt")
	if err != nil {
		t.Fatal(err)
	}
	_, content2, _ := strings.Cut("\n"+string(content), "\n== ")
	for group := range strings.SplitSeq(content2, "\n== ") {
		name, texts, _ := strings.Cut(group, "\n")
		for text := range strings.SplitSeq(texts, "\n--\n") {
			all = append(all, sample{name, text})
		}
	}
	return all
}

func TestTitle_groups_real_errors(t *testing.T) {
	t.Parallel()
	groups, ids := map[string]string{}, map[string]string{}
	all := samples(t)
	for _, s := range all {
		id := ID(s.text)
		if known := groups[s.group]; known != "" && known != id {
			t.Errorf("%s is two groups: %q", s.group, Title(s.text))
		}
		if other := ids[id]; other != "" && other != s.group {
			t.Errorf("%s and %s are one group: %q", s.group, other, Title(s.text))
		}
		groups[s.group], ids[id] = id, s.group
		if testing.Verbose() {
			t.Logf("%-40s %s", s.group, Title(s.text))
		}
	}
	if len(all) < 200 {
		t.Errorf("%d texts: this collection only grows", len(all))
	}
}

func BenchmarkID(b *testing.B) {
	all := samples(b)
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		ID(all[i%len(all)].text)
	}
}

func FuzzTitle(f *testing.F) {
	for _, s := range samples(f) {
		f.Add(s.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if title := Title(text); title == "" || len(title) > maxTracedTitle || strings.Contains(title, "\n") {
			t.Errorf("%q has the title %q", text, title)
		}
	})
}

// Joining them all would take time that grows with the square of their number.
func TestLine_limits_joined_lines(t *testing.T) {
	if got := Line(strings.Repeat("a:\n", 30_000)); len(got) > 2*maxSearchedBytes {
		t.Errorf("the line has %d bytes", len(got))
	}
}
