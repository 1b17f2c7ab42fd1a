package outbox

import (
	"testing"

	"github.com/holdfast-mq/holdfast/store"
)

// Until its outcome is written, the row holds nothing: the next claim would take the rest of its key.
func TestALockedRowThatFailsOnAStrictRouteIsWaitedFor(t *testing.T) {
	var r outcomeRecorder
	left := r.postpone([]store.Outcome{{State: store.Failed}, {State: store.Failed, Holds: true}, {State: store.Published}})
	if len(left) != 1 || !left[0].Holds {
		t.Errorf("the batch waits for %+v", left)
	}
}
