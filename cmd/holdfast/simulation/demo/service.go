package demo

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast"
)

// flakyAttempts is how many attempts at an order of the busy warehouse fail.
const flakyAttempts = 2

var (
	errLocked = errors.New("the stock is locked")
	errNoRate = errors.New("no exchange rate for " + unknownCurrency)
	errBusy   = errors.New("the bank is busy")
	errTest   = errors.New("a test order")
)

// service is the demo's consumer, which charges orders. Its ledger makes it idempotent. It counts no attempts, because
// each message carries that count.
type service struct {
	ledger  *ledger
	billing *billing
	work    time.Duration // the time to charge one order

	// lenientDecoder simulates the release that accepts amounts as text.
	lenientDecoder atomic.Bool
}

// fix fixes the service's bug, a missing exchange rate. It records the fix in the ledger, so that a kill does not bring
// the bug back.
func (s *service) fix() error { return s.ledger.record(effectRateAdded, unknownCurrency) }

func (s *service) isFixed() bool { return s.ledger.timesRecorded(effectRateAdded, unknownCurrency) > 0 }

// handler is the code that a service author would write.
func (s *service) handler() holdfast.Handler {
	strict := holdfast.JSON(s.handle)
	lenient := holdfast.JSON(func(ctx context.Context, o textOrder, m *holdfast.Message) error {
		return s.handle(ctx, o.order, m)
	})
	return func(ctx context.Context, m *holdfast.Message) error {
		if s.lenientDecoder.Load() {
			return lenient(ctx, m)
		}
		return strict(ctx, m)
	}
}

func (s *service) handle(ctx context.Context, o order, m *holdfast.Message) error {
	switch {
	case s.ledger.isDone(o.ID):
		return s.record(effectDuplicate, o.ID, nil)
	case o.Test:
		return s.record(effectDiscarded, o.ID, holdfast.Discard(errTest))
	case o.Currency == unknownCurrency && !s.isFixed():
		return errNoRate
	case o.Warehouse == busyWarehouse && m.Attempt <= flakyAttempts:
		return errLocked
	case o.Currency == limitedCurrency && m.Lap == 0:
		// Busy postpones the order. No delay of the demo's backoff reaches a second, so Holdfast uses its hold queue for
		// that. Lap counts those holds, so the order succeeds when it comes back.
		return holdfast.Busy(errBusy, 0)
	}
	if err := sleep(ctx, s.work); err != nil {
		return err
	}
	if err := s.billing.charge(time.Now()); err != nil {
		return err // the health check fails too, so Holdfast does not blame the order
	}
	return s.record(effectCharged, o.ID, nil)
}

// record writes e to the ledger, and then returns verdict, which may acknowledge the message. If the write fails, the
// effect counts as not done, and the order comes back later.
func (s *service) record(e effect, id string, verdict error) error {
	if _, err := s.ledger.recordOnce(e, id); err != nil {
		return holdfast.Busy(fmt.Errorf("the ledger: %w", err), 0)
	}
	return verdict
}

func sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctx.Err()
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
