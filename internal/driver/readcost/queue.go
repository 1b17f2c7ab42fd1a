package readcost

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

const (
	// maxSampledQueue bounds an unattended read of a quorum queue, which must take all that were read before.
	maxSampledQueue = 256

	// StatisticsLag is a little more than the age that RabbitMQ's counts can have.
	StatisticsLag  = 11 * time.Second
	statisticsPoll = 500 * time.Millisecond

	noFacts = "its driver does not show it"
)

// Source is a driver's way to look up more about a queue than its depth.
type Source interface {
	Facts(context.Context) Facts
}

// StatisticsSource is a [Source] that may also know of messages that are not ready.
type StatisticsSource interface {
	Statistics(context.Context) (s Statistics, known bool)
}

// Fixed is the source of a driver that has the facts already.
type Fixed Facts

// Facts implements [Source].
func (f Fixed) Facts(context.Context) Facts { return Facts(f) }

// UncountedError comes with the approximate depth of a queue that only a scan can count, once somebody has accepted its cost.
type UncountedError struct{ Err error }

func (e UncountedError) Error() string { return e.Err.Error() }
func (e UncountedError) Unwrap() error { return e.Err }

// Statistics count a queue's messages as they were some seconds ago. Total includes those that are not ready.
type Statistics struct{ Total, Ready int }

// Counter is the part of a driver that [Inspect] needs.
type Counter interface {
	Depth(ctx context.Context, queue string) (broker.Depth, error)
}

// Queue is a queue that somebody may want to read.
type Queue struct {
	broker.Depth
	Name string

	driver Counter
	source Source
}

type inspectionKey struct{}

// Supply is for a driver's Depth. It hands s, which may be nil, to the [Inspect] that has called it. It uses the context
// because a wrapper would hide a method, and a field would change the result of released programs that compare a Depth with ==.
func Supply(ctx context.Context, queue string, s Source) {
	if q, isInspected := ctx.Value(inspectionKey{}).(*Queue); isInspected && q.Name == queue {
		q.source = s
	}
}

// Source returns what the driver has supplied, for a caller that repeats the answer later.
func (q Queue) Source() Source { return q.source }

// Inspect counts the messages of a queue. It looks up nothing else until a method needs it.
func Inspect(ctx context.Context, driver Counter, queue string) (Queue, error) {
	q := &Queue{Name: queue, driver: driver}
	depth, err := driver.Depth(context.WithValue(ctx, inspectionKey{}, q), queue)
	if _, uncounted := errors.AsType[UncountedError](err); uncounted {
		err = ctx.Err()
	}
	q.Depth = depth
	return *q, err
}

// Describe is [Inspect] without a count, where counting takes messages.
func Describe(ctx context.Context, driver broker.Sifter, queue string) (Queue, error) {
	return Inspect(ctx, describer{driver}, queue)
}

type describer struct{ driver broker.Sifter }

func (d describer) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	return broker.DescribeQueue(ctx, d.driver, queue)
}

// Cost applies the rule. kind is what the caller knows of the queue.
func (q Queue) Cost(ctx context.Context, kind Kind) Cost {
	var f Facts
	if q.source != nil {
		f = q.source.Facts(ctx)
	} else if q.Charge != "" {
		f = Facts{Counting: AlwaysCounts, Unknown: noFacts, Effect: q.Charge}
	}
	f.Kind = max(f.Kind, kind)
	return Of(f)
}

// AllowsSample reports whether a process that nobody watches may read a few messages.
func (q Queue) AllowsSample(ctx context.Context) bool {
	c := q.Cost(ctx, AnyQueue)
	bounded := c.Counting != CountsIfCut || q.Messages <= maxSampledQueue
	return q.isHarmless(c) && bounded
}

// IsHarmlessToRead reports whether a read changes nothing, and keeps no message from a consumer. Such a read may still be
// too much work to repeat all day, so it is for a person's request.
func (q Queue) IsHarmlessToRead(ctx context.Context) bool { return q.isHarmless(q.Cost(ctx, AnyQueue)) }

func (q Queue) isHarmless(c Cost) bool {
	return c.Level == Free || c.Level == Harmless && c.LeavesNoTrace() && q.Consumers == 0
}

// Hidden counts the messages that the depth leaves out, because another reader has them or the broker delays them.
// Statistics that have more than the depth may just be old, so until the deadline it waits for the two to agree.
// It updates the depth meanwhile.
func (q *Queue) Hidden(ctx context.Context, deadline time.Time) (n int, known bool) {
	source, counts := q.source.(StatisticsSource)
	if !counts {
		return 0, false
	}
	for {
		s, known := source.Statistics(ctx)
		if !known || s.Total <= q.Messages {
			return 0, known
		}
		explained := q.Consumers > 0 && s.Ready == q.Messages
		if explained || time.Now().After(deadline) || !wait.Sleep(ctx, statisticsPoll) {
			return s.Total - max(s.Ready, q.Messages), true
		}
		if depth, err := q.driver.Depth(ctx, q.Name); err == nil {
			q.Depth = depth
		}
	}
}
