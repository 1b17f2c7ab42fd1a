package main

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	// maxTries limits how often a run is tried whose work was incomplete when its stopwatch stopped.
	maxTries = 3

	// runTimeout is far above what any run takes.
	runTimeout = 5 * time.Minute

	// idleBeforeStart lets the prefetched messages arrive, and the broker finish storing the backlog.
	idleBeforeStart = 200 * time.Millisecond
)

// testbed is a broker to measure on.
type testbed interface {
	// prepare makes a fresh fixture for variants with this prefetch.
	prepare(ctx context.Context, prefetch int) (fixture, error)
}

// fixture is the source queue of one run.
type fixture interface {
	fill(ctx context.Context, n int) error

	// verify checks that p has processed all total messages: the source is empty, and each expected copy
	// exists.
	verify(ctx context.Context, p variant, total int) error

	// env tells a variant how to reach the broker.
	env(*stopwatch) runEnv

	// remove leaves nothing behind, also after an interrupt.
	remove() error
}

// runEnv gives one run of a variant its broker and its stopwatch.
type runEnv struct {
	url   string // of the broker
	clock *stopwatch
}

// variant is one implementation of a scenario: Holdfast or a peer.
type variant struct {
	name    string
	divisor int // divides the number of messages; 0 means 1

	// run consumes until stopwatch.done, calls stopwatch.stop when the last
	// acknowledgement is written, and closes in order.
	run func(ctx context.Context, c runEnv) error

	// copyQueue is the queue or stream that must have a copy of every message
	// afterwards; empty when there are none.
	copyQueue string
}

// measure runs one variant until a run counts.
func measure(ctx context.Context, g testbed, c scenario, p variant) (res result, err error) {
	for range maxTries {
		res, err = measureOnce(ctx, g, c, p)
		if !errors.Is(err, errIncomplete) {
			break
		}
		logf("  again: %s: %v", p.name, err)
	}
	return res, err
}

func measureOnce(ctx context.Context, g testbed, c scenario, p variant) (result, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, runTimeout, fmt.Errorf("a run took longer than %v", runTimeout))
	defer cancel()
	s, err := g.prepare(ctx, c.prefetch)
	if err != nil {
		return result{}, err
	}
	res, err := runVariant(ctx, s, p, newStopwatch(warmUp, c.messages/max(p.divisor, 1)))
	if err == nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return res, errors.Join(err, s.remove())
}

func runVariant(ctx context.Context, s fixture, p variant, clock *stopwatch) (result, error) {
	if err := s.fill(ctx, clock.total); err != nil {
		return result{}, fmt.Errorf("filling the queue: %w", err)
	}
	ended := make(chan error, 1)
	go func() { ended <- p.run(ctx, s.env(clock)) }()
	select {
	case <-clock.warmed:
	case err := <-ended:
		return result{}, errors.Join(err, errors.New("ended before it was warm"))
	}
	sleep(ctx, idleBeforeStart)
	clock.start()
	if err := <-ended; err != nil {
		return result{}, err
	}
	return clock.result(), s.verify(ctx, p, clock.total)
}
