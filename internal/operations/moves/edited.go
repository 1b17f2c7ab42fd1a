package moves

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// EditingSifter lets pick replace the Message of what it copies. A driver's own scan would copy the bytes that it has
// read. Each original is removed after its copy is confirmed, one at a time.
type EditingSifter struct{ broker.Sifter }

// confirmGrace is how long an interrupted scan waits for the copy that is on its way.
const confirmGrace = 3 * time.Second

// QueueName implements [broker.QueueNamer].
func (s EditingSifter) QueueName(ctx context.Context, queue string) string {
	return broker.QueueName(ctx, s.Sifter, queue)
}

// Sift implements [broker.Sifter] for a pick that only keeps, copies and stops.
func (s EditingSifter) Sift(
	ctx context.Context, queue string, o broker.SiftOptions, pick func(context.Context, *broker.Stored) (broker.Action, error),
) (broker.Sifted, error) {
	drainer, can := s.Sifter.(broker.Drainer)
	if !can {
		return broker.Sifted{}, fmt.Errorf("%w: this broker cannot send edited copies", broker.ErrUnsupported)
	}
	sending, stop := wait.GracePeriod(ctx, confirmGrace)
	defer stop()
	courier, err := drainer.OpenCourier(sending)
	if err != nil {
		return broker.Sifted{}, err
	}
	defer courier.Close()
	scan := &editingScan{courier: courier, options: o, pick: pick}
	o.Paced = true
	if o.Settled != nil {
		o.Settled = func(sum broker.Sifted) { scan.options.Settled(scan.corrected(sum)) }
	}
	o.Failed = func(*broker.Stored, error) { scan.unremovable.Store(true) }
	sum, err := s.Sifter.Sift(sift.WithNative(ctx), queue, o, scan.visit)
	if left := scan.sent - sum.Dropped; left > 0 {
		err = errors.Join(err, fmt.Errorf("%w: %d edited copies have arrived whose originals may still be in %s", broker.ErrUnknown, left, queue))
	}
	return scan.corrected(sum), err
}

type editingScan struct {
	courier broker.Courier
	options broker.SiftOptions
	pick    func(context.Context, *broker.Stored) (broker.Action, error)

	sent        int
	failed      atomic.Int64
	unremovable atomic.Bool
}

func (s *editingScan) visit(ctx context.Context, m *broker.Stored) (broker.Action, error) {
	if s.unremovable.Load() {
		return broker.Action{Verb: broker.VerbStop}, nil
	}
	edited := *m
	a, err := s.pick(ctx, &edited)
	if err != nil || a.Verb != broker.VerbCopy {
		return a, err
	}
	outcome := make(chan error, 1)
	s.courier.Send(&edited, a, func(err error) { outcome <- err })
	if err := <-outcome; err != nil {
		var counted broker.Sifted
		err = s.options.Fail(&counted, m, s.options.OfCopy(err))
		s.failed.Add(int64(counted.Failed))
		return broker.Action{}, err
	}
	s.sent++
	return broker.Action{Verb: broker.VerbDrop}, nil
}

// corrected counts as if the driver had sent the copies.
func (s *editingScan) corrected(sum broker.Sifted) broker.Sifted {
	failed := min(int(s.failed.Load()), sum.Kept)
	sum.Failed += failed
	sum.Kept -= failed
	sum.Copied = sum.Dropped
	sum.Dropped = 0
	return sum
}

// Measure tells the gate what is sent in the place of m, the next message that it checks. Limits in bytes count that.
func (g *Gate) Measure(m *broker.Stored, sent *broker.Message) {
	g.growth = int64(len(sent.Body) - len(m.Message.Body))
}

// withChange refuses what [Config].Change does not fit. The check gets the original, by which it knows other copies.
func (g *Gate) withChange(check triage.Veto, replace bool) triage.Veto {
	if g.Change == nil {
		return check
	}
	return func(m *broker.Stored, a broker.Action) (string, error) {
		edited, why := g.Change(m, a)
		if why != "" {
			return queues.UnfitChange.Refusef("%s", why), nil
		}
		g.Measure(m, edited)
		why, err := check(m, a)
		if replace && why == "" && err == nil {
			m.Message = edited
		}
		return why, err
	}
}
