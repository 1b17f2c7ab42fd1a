package failures

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/triage"
)

// OldestParked returns a function for inbox.Retention. It is [triage.OldestParked] for source
// queues whose parked messages are in this store, or will be one day.
func (s *Store) OldestParked(b triage.Parking, queues ...string) func(context.Context) (time.Time, bool, error) {
	onBroker := triage.OldestParked(withoutDrainMarks{b}, queues...)
	return func(ctx context.Context) (time.Time, bool, error) {
		// Messages move from the broker to the store. In the other order, both reads could miss one.
		parked, found, err := onBroker(ctx)
		if err != nil {
			return time.Time{}, false, err
		}
		sources, err := optional.SourceNames(ctx, b, queues)
		if err != nil {
			return time.Time{}, false, err
		}
		if err := s.checkNoneElsewhere(ctx, b, sources); err != nil {
			return time.Time{}, false, err
		}
		for field, names := range filterFieldsFor(b, sources) {
			stored, inStore, err := s.Messages.oldestFailureTime(ctx, field, names...)
			switch {
			case err != nil && !errors.Is(err, ErrNoStore):
				return time.Time{}, false, err
			case inStore && (!found || stored.Before(parked)):
				parked = stored
				found = true
			}
		}
		return parked, found, nil
	}
}

// withoutDrainMarks hides the marks of a failure store, which [triage.OldestParked] refuses.
type withoutDrainMarks struct{ triage.Parking }

func (w withoutDrainMarks) FindParkedQueues(ctx context.Context, queue string) (optional.ParkedQueues, error) {
	return optional.FindParkedQueues(ctx, w.Parking, queue)
}

func (w withoutDrainMarks) SourceName(ctx context.Context, queue string) (string, error) {
	return optional.SourceName(ctx, w.Parking, queue)
}

// filterFieldsFor returns the filter fields that find the messages of these queues. As on the broker, everything in a
// queue's own parked queue counts: a message with broken failure headers names no queue.
func filterFieldsFor(b triage.Parking, queues []string) map[string][]string {
	fields := map[string][]string{"queue": queues}
	for _, queue := range queues {
		if place, shared := b.ParkedPlace(queue); !shared {
			fields["place"] = append(fields["place"], place)
		}
	}
	return fields
}

// checkNoneElsewhere returns an error if messages may be where neither the broker nor this store shows them: in
// another store, or unacknowledged at a server that cannot commit them.
func (s *Store) checkNoneElsewhere(ctx context.Context, b triage.Parking, queues []string) error {
	status, err := s.Status(ctx)
	if err != nil && !errors.Is(err, ErrNoStore) {
		return err
	}
	for _, queue := range queues {
		name, _ := b.ParkedPlace(queue)
		d, can := b.(broker.Drainer)
		if !can || slices.ContainsFunc(status.Places, func(p Place) bool { return p.Queue == name && p.Drained && p.Trouble == "" }) {
			continue
		}
		marked, err := d.Drained(ctx, name)
		if marked {
			return errorf(ErrConflict, "a failure store empties %s, but no server puts its messages into this database now: "+
				"check that holdfast serve is ready, and that it uses the same database", name)
		}
		if err != nil && !errors.Is(err, broker.ErrMissing) {
			return err
		}
	}
	return nil
}
