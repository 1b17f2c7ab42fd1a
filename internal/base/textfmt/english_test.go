package textfmt

import "testing"

func TestOnlyOneIsSingular(t *testing.T) {
	t.Parallel()
	for n, want := range map[int]string{0: "0 rows", 1: "1 row", 1200: "1200 rows"} {
		if got := Count(n, "row"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestOrComesBeforeTheLastChoice(t *testing.T) {
	t.Parallel()
	choices := []string{"a", "b", "c"}
	for n, want := range []string{"", "a", "a or b", "a, b or c"} {
		if got := Or(choices[:n]); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
