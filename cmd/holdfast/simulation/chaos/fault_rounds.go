package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// runFaults causes one fault after another, in rounds. Each round has every possible fault once, in random order. After
// a signal, the current fault gets signalGrace to finish, because messages could not be handled or parked while a fault
// remains in place.
func (r *run) runFaults(ctx, signalCtx context.Context) error {
	for _, f := range faults {
		if why := r.skipReason(f); why != "" {
			r.report.Skipped[f.name] = why
		}
	}
	if r.BlockedKeys {
		if err := r.blockKeys(ctx); err != nil {
			return err
		}
	}
	r.stopProducer = background(ctx, r.produce)
	defer func() { r.stopProducer() }() // a closure, because the fault delete-parked replaces the producer
	if err := r.awaitRecovery(ctx); err != nil {
		return err
	}
	rng := rand.New(rand.NewPCG(r.Seed, 0))
	began := time.Now()
	var round []fault // the rest of the current round
	caused := 0
	for r.wantsMore(caused, time.Since(began)) {
		if signalCtx.Err() != nil {
			return errSignal
		}
		if len(round) == 0 {
			round = slices.DeleteFunc(slices.Clone(faults), func(f fault) bool { return r.report.Skipped[f.name] != "" })
			rng.Shuffle(len(round), func(i, j int) { round[i], round[j] = round[j], round[i] })
		}
		if len(round) == 0 {
			return errors.New("every fault is skipped, so the run proves nothing")
		}
		f := round[0]
		round = round[1:]
		if err := r.runFault(ctx, f, rng); err != nil {
			return fmt.Errorf("fault %d, %s: %w", caused+1, f.name, err)
		}
		if r.report.Skipped[f.name] == "" { // runFault may have found that the broker does not allow it
			caused++
			r.Logf("fault %d, %s: work goes on; %d messages so far", caused, f.name, r.ledger.sent())
		}
	}
	return nil
}

// wantsMore reports whether the run's limits allow another fault. Every run has at least one.
func (r *run) wantsMore(caused int, elapsed time.Duration) bool {
	if caused == 0 {
		return true
	}
	hasTimeLeft := r.Duration == 0 || elapsed < r.Duration
	hasFaultsLeft := r.Faults == 0 || caused < r.Faults
	return hasFaultsLeft && hasTimeLeft
}

// runFault causes one fault, and waits until the consumers work again. Faults must not overlap: Holdfast rightly parks
// any message after five deliveries without an outcome, and the run could not tell that from a defect.
func (r *run) runFault(ctx context.Context, f fault, rng *rand.Rand) error {
	if err := sleep(ctx, randomDuration(rng, 200*time.Millisecond, time.Second)); err != nil {
		return err
	}
	err := r.inject(ctx, f, rng)
	if isSkippable(err) {
		r.report.Skipped[f.name] = err.Error()
		return nil
	}
	faultEnded := time.Now()
	if err == nil {
		err = r.awaitRecovery(ctx)
	}
	earlier := r.report.Faults[f.name]
	r.report.Faults[f.name] = Tally{Count: earlier.Count + 1, Recovery: max(earlier.Recovery, seconds(time.Since(faultEnded)))}
	return err
}

// awaitRecovery waits until every consumer has handled a message that was sent after this call began.
func (r *run) awaitRecovery(ctx context.Context) error {
	lastSentID := r.ledger.sent()
	return r.retry(ctx, "see every consumer at work", func() error {
		for _, c := range r.consumers {
			if r.ledger.highestID(c.Name) <= lastSentID {
				return fmt.Errorf("%s has had no new message", c.Name)
			}
		}
		return nil
	})
}
