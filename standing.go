package holdfast

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// begin lets the first messages of a session come. A queue that expires must be consumed by somebody now and then.
func (d *dispatcher) begin(ctx context.Context) error {
	if d.stint.caps.Expires > 0 && d.consumer.halted() {
		d.setPace(paceStanding)
		return d.showUp(ctx)
	}
	return d.flow(ctx, paceCareful)
}

// standStill is the dispatcher's work in an outage, in a pause and while the brake is on. Messages in hand go back, and
// nothing comes but a probe of the brake. The session stays attached.
func (d *dispatcher) standStill(ctx context.Context) error {
	d.listen(ctx)
	if d.stint.singleActive.pauseHandsOver() {
		if again, err := d.endTurn(ctx); again || err != nil {
			return err
		}
	}
	if err := d.giveBack(ctx); err != nil {
		return err
	}
	if ready := d.consumer.outage.on(); ready != nil {
		return d.sitOut(ctx, ready)
	}
	if over := d.consumer.pause.on(); over != nil {
		_, err := d.stand(ctx, over, 0)
		return err
	}
	released := d.consumer.brake.on()
	if released == nil {
		return d.flow(ctx, paceCareful)
	}
	due, err := d.stand(ctx, released, d.consumer.cfg.Brake.Probe)
	if err != nil || !due {
		return err
	}
	return d.probeBrake(ctx, released)
}

// endTurn is for a queue with a single active consumer. The next consumer starts when this one stops the flow, so the
// handlers here must finish first. A pause, like a stop, still runs the message that is on its way: giving it back could
// break the order. endTurn reports whether the dispatcher should check its state again.
func (d *dispatcher) endTurn(ctx context.Context) (again bool, err error) {
	if !d.consumer.halted() {
		d.setPace(paceCareful) // the flow may never have stopped
		return true, nil
	}
	idle := d.consumer.slots.busy() == 0 // otherwise the last handler hands over, and later messages would run beside the next consumer
	err = d.stint.waitFor(d.waiting, len(d.hand), d.consumer.limit()+2*lateWait)
	if d.waiting.Err() != nil {
		return true, ctx.Err()
	}
	if err != nil || !idle || d.consumer.outage.on() != nil || d.consumer.brake.on() != nil {
		return false, err
	}
	if j := d.arriving(ctx); j != nil {
		return true, d.take(ctx, j)
	}
	return false, nil
}

// giveBack stops the flow and gives back all messages in hand.
func (d *dispatcher) giveBack(ctx context.Context) error {
	if err := d.takeInHand(ctx); err != nil {
		return err
	}
	for len(d.hand) > 0 {
		d.hand.pop().putBack()
	}
	return nil
}

// stand waits until over is closed or somebody nudges, or until probe has passed, if it is not 0. It reports whether the
// probe is due.
func (d *dispatcher) stand(ctx context.Context, over <-chan struct{}, probe time.Duration) (due bool, err error) {
	var probes <-chan time.Time
	if probe > 0 {
		t := time.NewTimer(probe)
		defer t.Stop()
		probes = t.C
	}
	lonely, stop := d.lonely()
	defer stop()
	for {
		select {
		case <-over:
			return false, nil
		case <-probes:
			return true, nil
		case <-lonely:
			if err := d.showUp(ctx); err != nil {
				return false, err
			}
		case <-d.stint.session.Done():
			return false, d.stint.session.Err()
		case <-d.waiting.Done():
			return false, ctx.Err()
		}
	}
}

// lonely ticks for a consumer that stands still on a queue that the broker deletes when
// nobody consumes it.
func (d *dispatcher) lonely() (ticks <-chan time.Time, stop func()) {
	if d.stint.caps.Expires == 0 {
		return nil, func() {}
	}
	t := time.NewTicker(max(d.stint.caps.Expires/3, time.Millisecond))
	return t.C, t.Stop
}

// showUp consumes for a moment, and gives back what came. That can cost a message its place, so where a pause must keep the
// order, the driver is asked for another way first.
func (d *dispatcher) showUp(ctx context.Context) error {
	if r, can := d.stint.session.(broker.Renewer); can && d.stint.singleActive.keepsOrder() {
		if err := r.Renew(ctx); !errors.Is(err, broker.ErrUnsupported) {
			return err
		}
	}
	if err := d.consume(ctx, 1); err != nil {
		return err
	}
	return d.giveBack(ctx)
}

// probeBrake lets one message in, waits for its fate and stops the flow meanwhile. If that would activate the next
// consumer, the flow stops once the handler has returned.
func (d *dispatcher) probeBrake(ctx context.Context, released <-chan struct{}) error {
	if err := d.consume(ctx, 1); err != nil {
		return err
	}
	got, err := d.stint.session.Receive(d.waiting)
	if err != nil && d.waiting.Err() != nil {
		return ctx.Err() // the brake was released, or the consumer paused
	}
	if err != nil {
		return err
	}
	j := d.stint.received(got)
	if !d.stint.singleActive.pauseHandsOver() {
		err = d.steer(ctx, d.stint.session.Pause)
	}
	if err != nil {
		d.stint.abandon(1)
		return err
	}
	d.consumer.brake.letIn(got.Message())
	if err := d.take(ctx, j); err != nil {
		return err
	}
	select {
	case <-d.consumer.brake.probed:
		return nil
	case <-released:
		return nil
	case <-d.stint.session.Done():
		return d.stint.session.Err()
	case <-ctx.Done():
		return ctx.Err()
	}
}
