package fingerprint

import (
	"reflect"
	"testing"
)

func TestReading_answers_do_not_depend_on_earlier_questions(t *testing.T) {
	t.Parallel()
	for _, s := range samples(t) {
		r := Read(s.text)
		for version := CurrentRules; version >= firstRules; version-- {
			if got, want := r.Group(version), ByRules(version, s.text); !reflect.DeepEqual(got, want) {
				t.Errorf("rules %d give %+v, want %+v", version, got, want)
			}
		}
		if got, want := r.Line(), Line(s.text); got != want {
			t.Errorf("the line is %q, want %q", got, want)
		}
	}
}

// BenchmarkReading asks what the failure store asks about each message.
func BenchmarkReading(b *testing.B) {
	const storedBytes = 2 << 10
	var texts []string
	for _, e := range frameworkErrors(b) {
		texts = append(texts, Shorten(e.Trace, storedBytes))
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		r := Read(texts[i%len(texts)])
		r.Line()
		for version := CurrentRules; version >= secondRules; version-- {
			r.Group(version)
		}
	}
}
