package demo

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	pollInterval = 50 * time.Millisecond

	// stallTimeout is how long the demo waits without progress. It must exceed the time until the broker
	// redelivers a killed run's unacknowledged messages.
	stallTimeout = 30 * time.Second
)

// Run sends the orders, and waits until each is charged, discarded or parked (set aside after it has finally failed).
// It then fixes the service's bug, replays the orders that the bug has parked, and accounts for every order. An error
// means that it could not finish; counters that do not add up show only in the result. The consumer and the store's
// server keep running until [Demo.Close].
func (d *Demo) Run(ctx context.Context) (Result, error) {
	if err := d.startStoreServer(ctx); err != nil {
		return Result{}, err
	}
	sentBefore, err := d.loadEarlierRun(ctx)
	if err != nil {
		return Result{}, err
	}
	d.announce(arrivalsText(d.ledger.orders, sentBefore))
	d.announce(verdictsText)
	d.tasks.start(ctx, "the consumer", d.consumer.Run)
	if err := d.send(ctx); err != nil {
		return Result{}, err
	}
	if err := d.awaitIdle(ctx); err != nil {
		return Result{}, err
	}
	if err := d.fixAndReplay(ctx); err != nil {
		return Result{}, err
	}
	return d.finish(ctx)
}

// awaitIdle waits until no order is left for the consumer, and the store has all parked orders.
func (d *Demo) awaitIdle(ctx context.Context) error {
	err := d.awaitZero(ctx, func(ctx context.Context) (int, error) {
		n, err := d.backend.Underway(ctx)
		counters := d.consumer.Books()
		return max(n, int(counters.InFlight)), err
	})
	if err != nil {
		return err
	}
	return d.awaitZero(ctx, d.countUnstored)
}

// awaitZero polls a count of messages until it has fallen to zero. It fails if the consumer or the store's server ends,
// or if nothing happens for stallTimeout.
func (d *Demo) awaitZero(ctx context.Context, underway func(context.Context) (int, error)) error {
	poll := time.NewTicker(pollInterval)
	defer poll.Stop()
	var progress stallDetector
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case err := <-d.tasks.ended:
			return err
		case <-poll.C:
			n, err := underway(ctx)
			if err != nil || n <= 0 {
				return err
			}
			stalled := progress.observe(n, d.consumer.Books().Received)
			if stalled {
				err := fmt.Errorf("demo: nothing has happened for %v, and %s still under way", stallTimeout, countWithVerb(n, "message"))
				return errors.Join(err, d.server.Err()) // the server's own error, if any, may be the reason
			}
		}
	}
}

// KeepRunning lets a person try commands after [Demo.Run]. The service now also accepts amounts as text, so a replay of
// those malformed orders succeeds. KeepRunning passes further events, such as a retry, to printLine, and returns when
// ctx, the consumer or the store's server ends.
func (d *Demo) KeepRunning(ctx context.Context, printLine func(line string)) error {
	d.service.lenientDecoder.Store(true)
	d.events.printAll(printLine)
	select {
	case <-ctx.Done():
		return nil
	case err := <-d.tasks.ended:
		return err
	}
}

// stallDetector notices when two counts have stood still for stallTimeout.
type stallDetector struct {
	underway int           // the messages that the demo waits for
	received int64         // the consumer's deliveries
	idle     time.Duration // since either has changed
}

// observe records one poll, and reports whether the counts have stalled. It adds up polls instead of reading the clock,
// so that a time in which the process was suspended does not count.
func (s *stallDetector) observe(underway int, received int64) bool {
	if underway != s.underway || received != s.received {
		*s = stallDetector{underway: underway, received: received}
	}
	s.idle += pollInterval
	return s.idle > stallTimeout
}
