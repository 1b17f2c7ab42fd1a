package holdfast

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// startConsuming lets the first messages of a session come. A queue that expires must be consumed by somebody now and then.
func (d *dispatcher) startConsuming(ctx context.Context) error {
	if d.session.caps.Expires > 0 && d.consumer.halted() {
		d.setMode(flowPaused)
		return d.keepQueueAlive(ctx)
	}
	return d.startFlow(ctx, flowNoPrefetch)
}

// runPaused is the dispatcher's work in an outage, in a pause and while the brake is on. Messages in hand go back, and
// nothing comes but a probe of the brake. The session stays attached.
func (d *dispatcher) runPaused(ctx context.Context) error {
	d.resetReceiveCtx(ctx)
	if d.session.singleActive.pauseHandsOver() {
		if again, err := d.yieldSingleActive(ctx); again || err != nil {
			return err
		}
	}
	if err := d.requeuePending(ctx); err != nil {
		return err
	}
	if ready := d.consumer.outage.active(); ready != nil {
		return d.awaitOutageEnd(ctx, ready)
	}
	if over := d.consumer.pause.active(); over != nil {
		_, err := d.awaitResume(ctx, over, 0)
		return err
	}
	released := d.consumer.brake.active()
	if released == nil {
		return d.startFlow(ctx, flowNoPrefetch)
	}
	due, err := d.awaitResume(ctx, released, d.consumer.cfg.Brake.Probe)
	if err != nil || !due {
		return err
	}
	return d.probeBrake(ctx, released)
}

// yieldSingleActive is for a queue with a single active consumer. The next consumer starts when this one stops the flow, so the
// handlers here must finish first. A pause, like a stop, still runs the message that is on its way: giving it back could
// break the order. yieldSingleActive reports whether the dispatcher should check its state again.
func (d *dispatcher) yieldSingleActive(ctx context.Context) (again bool, err error) {
	if !d.consumer.halted() {
		d.setMode(flowNoPrefetch) // the flow may never have stopped
		return true, nil
	}
	idle := d.consumer.slots.busy() == 0 // otherwise the last handler hands over, and later messages would run beside the next consumer
	err = d.session.awaitInFlight(d.receiveCtx, len(d.pending), d.consumer.handlerTimeout()+2*abandonAfter)
	if d.receiveCtx.Err() != nil {
		return true, ctx.Err()
	}
	if err != nil || !idle || d.consumer.outage.active() != nil || d.consumer.brake.active() != nil {
		return false, err
	}
	if j := d.receiveInTransit(ctx); j != nil {
		return true, d.admitAndRun(ctx, j)
	}
	return false, nil
}

// requeuePending stops the flow and gives back all messages in hand.
func (d *dispatcher) requeuePending(ctx context.Context) error {
	if err := d.pauseAndBuffer(ctx); err != nil {
		return err
	}
	for len(d.pending) > 0 {
		d.pending.pop().requeue()
	}
	return nil
}

// awaitResume waits until over is closed or somebody nudges, or until probe has passed, if it is not 0. It reports whether the
// probe is due.
func (d *dispatcher) awaitResume(ctx context.Context, over <-chan struct{}, probe time.Duration) (due bool, err error) {
	var probes <-chan time.Time
	if probe > 0 {
		t := time.NewTimer(probe)
		defer t.Stop()
		probes = t.C
	}
	lonely, stop := d.queueExpiryTicker()
	defer stop()
	for {
		select {
		case <-over:
			return false, nil
		case <-probes:
			return true, nil
		case <-lonely:
			if err := d.keepQueueAlive(ctx); err != nil {
				return false, err
			}
		case <-d.session.driver.Done():
			return false, d.session.driver.Err()
		case <-d.receiveCtx.Done():
			return false, ctx.Err()
		}
	}
}

// queueExpiryTicker ticks for a consumer that stands still on a queue that the broker deletes when
// nobody consumes it.
func (d *dispatcher) queueExpiryTicker() (ticks <-chan time.Time, stop func()) {
	if d.session.caps.Expires == 0 {
		return nil, func() {}
	}
	t := time.NewTicker(max(d.session.caps.Expires/3, time.Millisecond))
	return t.C, t.Stop
}

// keepQueueAlive consumes for a moment, and gives back what came. That can cost a message its place, so where a pause must keep the
// order, the driver is asked for another way first.
func (d *dispatcher) keepQueueAlive(ctx context.Context) error {
	if r, can := d.session.driver.(broker.Renewer); can && d.session.singleActive.keepsOrder() {
		if err := r.Renew(ctx); !errors.Is(err, broker.ErrUnsupported) {
			return err
		}
	}
	if err := d.consume(ctx, 1); err != nil {
		return err
	}
	return d.requeuePending(ctx)
}

// probeBrake lets one message in, waits for its fate and stops the flow meanwhile. If that would activate the next
// consumer, the flow stops once the handler has returned.
func (d *dispatcher) probeBrake(ctx context.Context, released <-chan struct{}) error {
	if err := d.consume(ctx, 1); err != nil {
		return err
	}
	got, err := d.session.driver.Receive(d.receiveCtx)
	if err != nil && d.receiveCtx.Err() != nil {
		return ctx.Err() // the brake was released, or the consumer paused
	}
	if err != nil {
		return err
	}
	j := d.session.newJob(got)
	if !d.session.singleActive.pauseHandsOver() {
		err = d.controlFlow(ctx, d.session.driver.Pause)
	}
	if err != nil {
		d.session.abandon(1)
		return err
	}
	d.consumer.brake.setProbe(got.Message())
	if err := d.admitAndRun(ctx, j); err != nil {
		return err
	}
	select {
	case <-d.consumer.brake.probeDone:
		return nil
	case <-released:
		return nil
	case <-d.session.driver.Done():
		return d.session.driver.Err()
	case <-ctx.Done():
		return ctx.Err()
	}
}
