package searchindex

import (
	"slices"
	"testing"
)

func TestPhrase_splits_and_folds(t *testing.T) {
	for text, same := range map[string]string{
		`{"Order":"ORD-7"}`: "order ord 7", `a\nb\\nc`: "a b nc", `M\u00dcLLER \u12`: "müller u12", "a東京b": "a 東 京 b", "a\xffb\\": "a b",
	} {
		if got, want := Phrase(text), Phrase(same); len(got) < 2 || !slices.Equal(got, want) {
			t.Errorf("%q is not %q", text, same)
		}
	}
}

func TestTerms_stay_as_they_are_stored(t *testing.T) {
	if got := uint64(Phrase("A")[0]); got != 0xaf63dc4c8601ec8c {
		t.Errorf("got %x, which is not FNV-1a", got)
	}
}

func TestMerge_leaves_out_what_is_gone_or_indexed_elsewhere(t *testing.T) {
	segments := []Segment{{First: 2}, {}}
	for i := range segments {
		lists := Postings{}
		for n := int64(1 + 500*i); n <= int64(500+500*i); n++ {
			lists.Add(Term(n%250-100), n)
			lists.Add(Term(n%250-100), n)
		}
		for _, page := range lists.Pages() {
			segments[i].Lists = append(segments[i].Lists, page.Lists...)
		}
	}
	pages := Merge(segments, func(n int64) bool { return n == 501 })
	if got := (Segment{Lists: pages[0].Lists}).Find(-99, 1000); len(pages) < 2 || !slices.Equal(got, []int64{251, 751}) {
		t.Errorf("got %v on the first of %d pages", got, len(pages))
	}
}
