package holdfast

import (
	"errors"
	"runtime"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/consumer/batching"
)

func TestBatchErrorsAreListedInTheOrderOfTheBatch(t *testing.T) {
	failed := BatchErrors{10: errors.New("declined"), 2: errors.New("unknown card")}
	if got, want := failed.Error(), "errors of a batch:\n2: unknown card\n10: declined"; got != want {
		t.Errorf("the text is %q, want %q", got, want)
	}
}

// After one failure, inbox.Batch lists every message of the batch. The consumer builds that text to look for a deadlock.
func TestTheTextOfBatchErrorsAllocatesInProportionToItsLength(t *testing.T) {
	const bound = 20 // times the length, which leaves room for a buffer that grows
	failed := BatchErrors{}
	for i := range batching.MaxSize {
		failed[i] = batching.ErrRunAgain
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	text := failed.Error()
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > bound*uint64(len(text)) {
		t.Errorf("a text of %d bytes has allocated %d", len(text), allocated)
	}
}
