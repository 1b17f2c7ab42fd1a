package chaos

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// The audit ends a run. It waits until the consumers are idle, reads the messages that they have parked (moved to a
// queue for failed messages), and asks the ledger what became of each message.

// audit puts the final counts into the report. It also counts if a signal has cut its wait short, and then returns an
// error which says that the counts may be too early.
func (r *run) audit(ctx context.Context) error {
	err := r.awaitIdle(ctx)
	cutShort := errors.Is(err, errGraceOver)
	if err != nil && !cutShort {
		return err
	}
	if !cutShort && r.ledger.account().Lost.Count > 0 {
		r.addProblem(r.searchUnrouted(ctx))
	}
	r.report.Messages = r.ledger.account()
	r.report.Problems = append(r.report.Problems, r.report.Messages.problems()...)
	if cutShort {
		return fmt.Errorf("messages that count as lost may still be on their way: %w", err)
	}
	if r.storeServer != nil {
		return r.storeServer.checkCounters(ctx)
	}
	return nil
}

// awaitIdle waits until the consumers are idle and no message is missing, or until they have been idle for
// [Config.Patience]. The caller must stop the producer first.
func (r *run) awaitIdle(ctx context.Context) error {
	began := time.Now()
	// The limit for busy consumers grows with the number of messages, because replays and their retries may have to run.
	busyLimit := r.Patience + recoveryTimeout + time.Duration(r.ledger.sent())*handlerTime
	for sleep(ctx, 250*time.Millisecond) == nil {
		lastCall := r.ledger.lastCallTime()
		idle := time.Since(lastCall)
		if idle < idlePeriod {
			if time.Since(began) > busyLimit {
				return errors.New("the work does not end: messages go round and round")
			}
			continue
		}
		if err := r.retry(ctx, "read the parked messages", func() error { return r.collectParked(ctx) }); err != nil {
			return err
		}
		if !r.ledger.lastCallTime().Equal(lastCall) { // a handler has run meanwhile
			continue
		}
		noneMissing := r.ledger.account().Lost.Count == 0
		waitedEnough := min(idle, time.Since(began)) > r.Patience
		if noneMissing || waitedEnough {
			return nil
		}
	}
	return context.Cause(ctx)
}

// collectParked records the newly parked messages in the ledger. It takes them out of their queue, or reads them from
// serve's database if serve has done that.
func (r *run) collectParked(ctx context.Context) error {
	if r.storeServer != nil {
		return r.storeServer.collect(ctx, r.ledger)
	}
	return r.withDriver(ctx, func(d driver) error {
		parkedQueue, _ := d.ParkedPlace(r.sandbox().queue())
		// Sift scans the queue, and the callback says what becomes of each message.
		_, err := d.Sift(ctx, parkedQueue, broker.SiftOptions{}, func(_ context.Context, m *broker.Stored) (broker.Action, error) {
			r.ledger.recordParked(m)
			return broker.Action{Verb: broker.VerbDrop}, nil
		})
		if errors.Is(err, broker.ErrMissing) { // a fault has deleted the queue, and nothing has been parked since
			return nil
		}
		return err
	})
}

// searchUnrouted looks for the missing messages in the queue where RabbitMQ puts a retry that cannot return from its
// delay queue. The run deletes its queues at the end, so nobody could tell later whether the broker still had them.
func (r *run) searchUnrouted(ctx context.Context) error {
	sandbox, ok := r.sandbox().(unroutedSandbox)
	if !ok {
		return nil
	}
	queue := sandbox.unroutedQueue()
	err := r.withDriver(ctx, func(d driver) error {
		_, err := d.Sift(ctx, queue, broker.SiftOptions{}, func(_ context.Context, m *broker.Stored) (broker.Action, error) {
			r.ledger.recordFound(m, queue)
			return broker.Action{Verb: broker.VerbKeep}, nil
		})
		return err
	})
	if err != nil {
		return fmt.Errorf("searching %s for the missing messages: %w", queue, err)
	}
	return nil
}
