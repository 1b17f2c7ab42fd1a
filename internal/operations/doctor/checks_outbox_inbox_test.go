package doctor

import (
	"testing"
	"time"
)

// TestUnpruned of an inbox: what is parked or set aside needs records that are older.
func TestUnpruned(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		oldest, aside time.Duration
		want          int
	}{
		"pruned yesterday":                         {8 * day, 0, 0},
		"nobody prunes":                            {10 * day, 0, 1},
		"a message is set aside":                   {16 * day, 9 * day, 0},
		"a message is set aside and nobody prunes": {20 * day, 9 * day, 1},
	} {
		f := healthyFacts()
		f.Store.Inboxes[0].Oldest, f.Store.Asides[0].Oldest = c.oldest, c.aside
		if found := checkOf("HF111").Find(f); len(found) != c.want {
			t.Errorf("%s: %d findings, want %d", name, len(found), c.want)
		}
	}
}
