package triage

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
)

// Parking is a broker whose parked messages can be listed.
type Parking interface {
	broker.Sifter
	broker.Places
}

// OldestParked returns a function for inbox.Retention. It returns when the oldest parked message of these
// source queues failed for the first time. For this it browses each parked message ([List]). If a message
// does not say when it was parked, the function returns an error, because nobody knows then which records
// its replay needs. It also returns one if a failure store empties the parked queue: use the store's
// OldestParked then. And it returns one instead of reading a queue that is known to have a delivery limit.
//
// b must have the consumer's settings. If another namespace or a shared queue parks for one of the queues, the function returns
// an error. If nothing parks for it, as with another client, it warns once through [slog.Default], and finds no message.
func OldestParked(b Parking, queues ...string) func(context.Context) (time.Time, bool, error) {
	check := &parkedQueueCheck{broker: b}
	return func(ctx context.Context) (oldest time.Time, found bool, err error) {
		sources, err := optional.SourceNames(ctx, b, queues)
		if err != nil {
			return time.Time{}, false, err
		}
		for _, queue := range sources {
			if err := check.run(ctx, queue); err != nil {
				return time.Time{}, false, err
			}
			place := Place{}
			var shared bool
			if place.Queue, shared = b.ParkedPlace(queue); shared {
				place.Of = queue
			}
			err := listUndrained(ctx, b, place, func(m *broker.Stored) error {
				if m.Capture == nil || m.Capture.FirstFailedAt.IsZero() {
					return fmt.Errorf("message %d in %s does not say when it was parked", m.Position+1, place.Queue)
				}
				if at := m.Capture.FirstFailedAt; !found || at.Before(oldest) {
					oldest = at
					found = true
				}
				return nil
			})
			if err != nil && !errors.Is(err, broker.ErrMissing) { // the first session of a consumer creates the parked queue
				return time.Time{}, false, err
			}
		}
		return oldest, found, nil
	}
}

// listUndrained checks the drained mark before and after the scan, because a store may begin to take
// messages, or finish giving them back, in between.
func listUndrained(ctx context.Context, b Parking, place Place, each func(*broker.Stored) error) error {
	if err := refuseDrained(ctx, b, place.Queue); err != nil {
		return err
	}
	if err := listIfHarmless(ctx, b, place, each); err != nil {
		return err
	}
	return refuseDrained(ctx, b, place.Queue)
}

func listIfHarmless(ctx context.Context, b Parking, place Place, each func(*broker.Stored) error) error {
	q, err := readcost.Inspect(ctx, b, place.Queue)
	if err != nil {
		return err
	}
	if hidden, _ := q.Hidden(ctx, time.Now().Add(readcost.StatisticsLag)); hidden > 0 {
		return fmt.Errorf("another client has messages of %s", place.Queue)
	}
	if q.Empty() {
		return nil
	}
	if cost := q.Cost(ctx, readcost.OwnQueue); cost.Level >= readcost.CostsIfCut && cost.Limit.Known() {
		return errors.New(cost.WithCure(place.Queue + " was not read, because a read can count towards its delivery limit"))
	}
	_, err = List(ctx, b, place, ListOptions{Window: WindowOf(q.Depth)}, each)
	return err
}

func refuseDrained(ctx context.Context, b Parking, queue string) error {
	d, can := b.(broker.Drainer)
	if !can {
		return nil
	}
	drained, err := d.Drained(ctx, queue)
	if drained {
		return fmt.Errorf("a failure store has the messages of %s: replace triage.OldestParked with failures.New(database).OldestParked", queue)
	}
	return err
}
