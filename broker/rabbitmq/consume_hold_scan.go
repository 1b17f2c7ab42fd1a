package rabbitmq

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// scan takes the whole hold queue, returns the messages that are due, and gives the others back. It is only
// for brokers where that is free, and only where a [holdSweep] cannot get through the queue: the queue
// refuses copies, or those of a high priority would stay ahead of all others.
func (r *holdReturner) scan() (time.Duration, error) {
	s := r.session
	refused := 0
	_, err := queueScanner{
		conn: s.conn, names: s.names, queue: r.queue, window: holdWindow, queueType: queueQuorum, copies: s.copies, cleanupCtx: r.cleanupCtx,
		pick: func(_ context.Context, m *broker.Stored) (broker.Action, error) {
			return broker.Action{Verb: r.scanVerb(m)}, nil
		},
		publish: func(ctx context.Context, l *rawMessage, _ broker.Action, done func(error)) error {
			if r.remaining(l.capture, r.now()) <= 0 {
				return r.publishReturn(ctx, l, done)
			}
			r.publishRenewal(l, done)
			return nil
		},
		onCopyFailed: func(_ *broker.Sifted, m *broker.Stored, err error) error {
			if r.remaining(m.Capture, r.now()) <= 0 {
				refused++
			}
			if errors.Is(err, broker.ErrRefused) && refused <= maxRefusedReturns {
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
	if cuts, _ := readCounter(m.Message.Headers[headerDeliveryCount]); cuts > 0 {
		return broker.VerbCopy
	}
	return broker.VerbKeep
}
