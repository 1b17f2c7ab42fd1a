package rabbitmq

// Usually a [holdSweep] finds the messages that are due, and replaces each of the others by a copy at the end of the
// queue. This section is the fallback for when such copies do not work.

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// scan takes the whole hold queue, returns the messages that are due, and gives the others back. It returns the pause
// before the next poll. It is used only on brokers where giving back counts no delivery, and only if the queue refuses
// copies, or copies with a high priority would stay ahead of all other messages.
func (r *holdReturner) scan() (time.Duration, error) {
	s := r.session
	refusedReturns := 0
	_, err := queueScanner{
		conn: s.conn, names: s.names, queue: r.queue, window: holdWindow, queueType: queueQuorum, copies: s.copies, cleanupCtx: r.cleanupCtx,
		pick: func(_ context.Context, m *broker.Stored) (broker.Action, error) {
			return broker.Action{Verb: r.scanVerb(m)}, nil
		},
		publish: func(ctx context.Context, raw *rawMessage, _ broker.Action, done func(error)) error {
			if r.remaining(raw.capture, r.now()) <= 0 {
				return r.publishReturn(ctx, raw, done)
			}
			r.publishRenewal(raw, done)
			return nil
		},
		onCopyFailed: func(_ *broker.Sifted, m *broker.Stored, err error) error {
			if r.remaining(m.Capture, r.now()) <= 0 {
				refusedReturns++
			}
			if errors.Is(err, broker.ErrRefused) && refusedReturns <= maxRefusedReturns {
				return nil
			}
			return err
		},
	}.run(r.ctx)
	if err != nil {
		return r.schedule.idlePause(), err
	}
	r.schedule.readSince = r.now() // however long it took, operators get the queue for a whole interval
	return r.schedule.untilNextSweep(r.now()), nil
}

// scanVerb decides about one message, and records when it is due. VerbCopy returns a message that is due, and renews
// one that is not. VerbKeep gives it back.
func (r *holdReturner) scanVerb(m *broker.Stored) broker.Verb {
	if !r.isHeld(m) {
		r.skipForeign()
		if r.foreign.seen >= maxForeign {
			return broker.VerbStop
		}
		return broker.VerbKeep
	}
	now := r.now()
	left := r.remaining(m.Capture, now)
	if left <= 0 {
		return broker.VerbCopy
	}
	r.schedule.noteWaiting(now.Add(left), len(m.Message.Body))
	if deliveries, _ := readCounter(m.Message.Headers[headerDeliveryCount]); deliveries > 0 {
		// A copy resets the count, which a delivery limit would act on.
		return broker.VerbCopy
	}
	return broker.VerbKeep
}
