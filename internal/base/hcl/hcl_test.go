package hcl

import "testing"

func TestQuoteLeavesNothingToInterpret(t *testing.T) {
	const want = `"\U00000024{file(\"a\\b\")}\U0000000a\U00000025{if} é"`
	if got := Quote("${file(\"a\\b\")}\n%{if} é"); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestNamesAreValidAndDistinct(t *testing.T) {
	taken := map[string]bool{}
	for _, s := range []string{"", "a.b", "a_b", "a b", "1a", "2a", "-a", "é\n"} {
		name := Name(s)
		if taken[name] || notInName.MatchString(name) {
			t.Errorf("%q became %q", s, name)
		}
		taken[name] = true
	}
}
