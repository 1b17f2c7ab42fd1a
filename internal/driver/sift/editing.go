package sift

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// EditingSifter wraps a driver's scan ([broker.Sifter]) so that an operator can edit messages while replaying them. The
// scan's callback, pick, may replace the Message that it is shown, and ask for a copy. A driver's own scan would copy
// the bytes that it has read. So the EditingSifter publishes the copy itself, waits for its confirmation, and then
// tells the driver to drop the original, one message at a time.
type EditingSifter struct{ broker.Sifter }

// ErrOriginalsLeft is part of the error of an [EditingSifter] that has sent copies and could not confirm the removal of
// their originals. Repeating the scan could send those copies again.
var ErrOriginalsLeft = errors.New("edited copies have arrived whose originals may still be in their queue")

// editedConfirmGrace is how long an interrupted scan waits for the copy that is on its way.
const editedConfirmGrace = 3 * time.Second

// Sift scans a queue, and implements [broker.Sifter]. pick may only keep, copy and stop, because each drop is reported
// as a copy.
func (s EditingSifter) Sift(
	ctx context.Context, queue string, o broker.SiftOptions, pick func(context.Context, *broker.Stored) (broker.Action, error),
) (broker.Sifted, error) {
	sending, stop := wait.GracePeriod(ctx, editedConfirmGrace)
	defer stop()
	send, end, err := s.open(sending)
	if err != nil {
		return broker.Sifted{}, err
	}
	defer end()
	// scan keeps the caller's options, with its callbacks. The driver gets o, which is changed below.
	scan := &editingScan{send: send, options: o, pick: pick}
	o.Paced = true  // Paced says that the callback is slow, and visit waits for each copy
	o.Native = true // read the broker's own properties of each message too, which its copy needs
	// The driver sees only a drop, after the copy is sent. That is too late to give way: see [GiveWay].
	o.SkipDueHolds = true
	// Settled reports progress, so the caller must get corrected counts there too.
	if o.Settled != nil {
		o.Settled = func(sum broker.Sifted) { scan.options.Settled(scan.corrected(sum)) }
	}
	// The driver only removes messages here, so each failure that it reports is that of a removal.
	o.Failed = func(*broker.Stored, error) { scan.unremovable.Store(true) }
	sum, err := s.Sifter.Sift(ctx, queue, o, scan.visit)
	if left := scan.sent - sum.Dropped; left > 0 {
		err = errors.Join(err, fmt.Errorf("%w: %d %w, %s", broker.ErrUnknown, left, ErrOriginalsLeft, queue))
	}
	return scan.corrected(sum), err
}

// sendFunc returns once a copy is confirmed and routed.
type sendFunc func(*broker.Stored, broker.Action) error

// open returns the function that publishes the copies, and one that releases its resources.
func (s EditingSifter) open(ctx context.Context) (send sendFunc, end func(), err error) {
	copyPublisher, err := s.OpenCopyPublisher(ctx)
	if err != nil {
		return nil, nil, err
	}
	return func(m *broker.Stored, a broker.Action) error {
		outcome := make(chan error, 1)
		copyPublisher.Send(m, a, func(err error) { outcome <- err })
		return <-outcome
	}, copyPublisher.Close, nil
}

// editingScan is the state of one call of [EditingSifter.Sift].
type editingScan struct {
	send    sendFunc
	options broker.SiftOptions
	pick    func(context.Context, *broker.Stored) (broker.Action, error)

	sent        int          // confirmed copies
	failed      atomic.Int64 // copies that failed without ending the scan
	unremovable atomic.Bool  // an original could not be removed, so further copies would be duplicates too
}

// visit is the callback that the driver's scan gets in place of pick.
func (s *editingScan) visit(ctx context.Context, m *broker.Stored) (broker.Action, error) {
	if s.unremovable.Load() {
		return broker.Action{Verb: broker.VerbStop}, nil
	}
	edited := *m // pick may replace its Message, and a failure is reported with the original
	a, err := s.pick(ctx, &edited)
	if err != nil || a.Verb != broker.VerbCopy {
		return a, err
	}
	if err := s.send(&edited, a); err != nil {
		// If the error concerns only this message, Fail counts it as failed, calls the caller's Failed and returns nil,
		// and the scan goes on. OfCopy can make a forbidden target such an error.
		var counted broker.Sifted
		err = s.options.Fail(&counted, m, s.options.OfCopy(err))
		s.failed.Add(int64(counted.Failed))
		return broker.Action{}, err // the zero action keeps the message
	}
	s.sent++
	return broker.Action{Verb: broker.VerbDrop}, nil
}

// corrected returns the counts as if the driver had sent the copies. The driver has counted each copied message as
// dropped, and each failed one as kept.
func (s *editingScan) corrected(sum broker.Sifted) broker.Sifted {
	failed := min(int(s.failed.Load()), sum.Kept) // in a progress report, the driver may not have counted it yet
	sum.Failed += failed
	sum.Kept -= failed
	sum.Copied = sum.Dropped
	sum.Dropped = 0
	return sum
}
