package outbox

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

func TestOnlyALargeBacklogDelaysTheNextCountAtOnce(t *testing.T) {
	for name, c := range map[string]struct {
		rows       int
		took, want time.Duration
	}{
		"a small backlog":               {10, time.Millisecond, 10 * time.Second},
		"a small backlog behind a lock": {10, 5 * time.Second, 40 * time.Second},
		"a large backlog":               {1_000_000, 400 * time.Millisecond, 2 * time.Minute},
		"a large backlog behind a lock": {1_000_000, 5 * time.Second, 5 * time.Minute},
	} {
		if got := nextCountDelay(waitingCountInterval, c.took, []store.Group{{State: store.Pending, Count: c.rows}}); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
