package engine_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
)

// The handler fails, postpones and fails again, so each copy must replace what the last one said.
func TestAHoldAfterTheOnlyAttemptIsAFailure(t *testing.T) {
	t.Parallel()
	const hold = time.Minute
	bug := errors.New("there is no exchange rate")
	results := []error{bug, holdfast.Hold(errors.New("not before Monday")), bug}
	cfg := holdfast.ConsumerConfig{
		Policy:  holdfast.Policy{Ladder: holdfast.NoRetry, HoldExhausted: true, Hold: hold},
		Handler: func(_ context.Context, m *holdfast.Message) error { return results[m.Lap%len(results)] },
	}
	withConsumer(t, cfg, func(tr *fixture) {
		tr.publish("a")
		for lap, result := range results {
			held := tr.broker.Messages(queue + ".hold")
			if len(held) != 1 || held[0].Capture.Lap != lap+1 {
				tr.Fatalf("after lap %d the hold has %+v", lap, held)
			}
			if got := contents.HasFailed(&held[0]); got != errors.Is(result, bug) {
				tr.Errorf("after %q in lap %d, failed is %v", result, lap, got)
			}
			tr.advance(hold + time.Second)
		}
	})
}
