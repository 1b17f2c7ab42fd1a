package demo

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	lookEvery = 50 * time.Millisecond

	// patience is how long nothing may happen before the story is given up:
	// longer than the broker takes to give back what a killed run had in hand.
	patience = 30 * time.Second
)

// Run tells the story and returns how it ended. Its error is one that kept the
// story from its end; books that do not balance are for the caller to see in
// the result. The consumer and the server go on until [Play.Close].
func (p *Play) Run(ctx context.Context) (Result, error) {
	if err := p.serve(ctx); err != nil {
		return Result{}, err
	}
	before, err := p.recall(ctx)
	if err != nil {
		return Result{}, err
	}
	p.begin(arrivals(p.ledger.orders, before))
	p.crew.start(ctx, "the consumer", p.consumer.Run)
	if err := p.send(ctx); err != nil {
		return Result{}, err
	}
	if err := p.settled(ctx); err != nil {
		return Result{}, err
	}
	if err := p.repair(ctx); err != nil {
		return Result{}, err
	}
	return p.close(ctx)
}

// settled waits until nothing is under way any more, and the store has all parked orders.
func (p *Play) settled(ctx context.Context) error {
	err := p.await(ctx, func(ctx context.Context) (int, error) {
		n, err := p.stage.Underway(ctx)
		return max(n, int(p.consumer.Books().InFlight)), err
	})
	if err != nil {
		return err
	}
	return p.await(ctx, p.unstored)
}

// await waits until a count of messages has fallen to zero.
func (p *Play) await(ctx context.Context, underway func(context.Context) (int, error)) error {
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	var seen progress
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case err := <-p.crew.ended:
			return err
		case <-look.C:
			n, err := underway(ctx)
			if err != nil || n <= 0 {
				return err
			}
			if seen.stalled(n, p.consumer.Books().Received) {
				err := fmt.Errorf("demo: nothing has happened for %v, and %s still under way", patience, are(n, "message"))
				return errors.Join(err, p.server.Trouble())
			}
		}
	}
}

// Linger has the decoder mended, so that some of the malformed orders can be
// replayed, tells each of what happens from now on, and returns when ctx, the
// consumer or the server ends.
func (p *Play) Linger(ctx context.Context, each func(line string)) error {
	p.service.mended.Store(true)
	p.comments.sayAll(each)
	select {
	case <-ctx.Done():
		return nil
	case err := <-p.crew.ended:
		return err
	}
}

// progress notices when nothing happens.
type progress struct {
	underway int
	received int64
	quiet    time.Duration
}

// stalled counts looks and asks no clock: the process may have been suspended.
func (p *progress) stalled(underway int, received int64) bool {
	if underway != p.underway || received != p.received {
		*p = progress{underway, received, 0}
	}
	p.quiet += lookEvery
	return p.quiet > patience
}
