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

// A consumer's inbox records each message that it has processed, to recognise duplicates. Old records are pruned, but
// not those that the replay of a parked message would need. So the inbox asks when the oldest parked message failed.
// This file answers that for queues whose parked messages may be on the broker or in the store.

// OldestParked returns a function for inbox.Retention. It is [triage.OldestParked] for source queues whose parked
// messages are in this store, or will be one day.
func (s *Store) OldestParked(b triage.Parking, queues ...string) func(context.Context) (time.Time, bool, error) {
	onBroker := triage.OldestParked(withoutDrainMarks{b}, queues...)
	return func(ctx context.Context) (time.Time, bool, error) {
		// Messages move from the broker to the store, so read the broker first. Otherwise both reads could miss one.
		oldest, found, err := onBroker(ctx)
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
			case inStore && (!found || stored.Before(oldest)):
				oldest = stored
				found = true
			}
		}
		return oldest, found, nil
	}
}

// withoutDrainMarks hides a driver's [broker.Drainer]. By that interface, [triage.OldestParked] would see that a
// failure store empties the queue, and refuse to answer. The methods pass on the optional interfaces that it does need.
type withoutDrainMarks struct{ triage.Parking }

func (w withoutDrainMarks) FindParkedQueues(ctx context.Context, queue string) (optional.ParkedQueues, error) {
	return optional.FindParkedQueues(ctx, w.Parking, queue)
}

func (w withoutDrainMarks) SourceName(ctx context.Context, queue string) (string, error) {
	return optional.SourceName(ctx, w.Parking, queue)
}

// filterFieldsFor returns the values, by the field of a [Filter], that find the stored messages of these source queues.
// As on the broker, everything from a queue's own parked queue counts, because a message with broken failure headers
// names no source queue.
func filterFieldsFor(b triage.Parking, queues []string) map[string][]string {
	fields := map[string][]string{"queue": queues}
	for _, queue := range queues {
		if place, shared := b.ParkedPlace(queue); !shared {
			fields["place"] = append(fields["place"], place)
		}
	}
	return fields
}

// checkNoneElsewhere returns an error if parked messages may be where neither the broker nor this store shows them: in
// another store, or unacknowledged at a server that cannot commit them. That is so if the broker has a parked queue
// flagged as drained, but no server of this store drains it successfully.
func (s *Store) checkNoneElsewhere(ctx context.Context, b triage.Parking, queues []string) error {
	status, err := s.Status(ctx)
	if err != nil && !errors.Is(err, ErrNoStore) {
		return err
	}
	for _, queue := range queues {
		name, _ := b.ParkedPlace(queue)
		drainer, canDrain := b.(broker.Drainer)
		isDrainedHere := func(p Place) bool { return p.Queue == name && p.Drained && p.Trouble == "" }
		if !canDrain || slices.ContainsFunc(status.Places, isDrainedHere) {
			continue
		}
		flagged, err := drainer.Drained(ctx, name)
		if flagged {
			return errorf(ErrConflict, "a failure store empties %s, but no server puts its messages into this database now: "+
				"check that holdfast serve is ready, and that it uses the same database", name)
		}
		if err != nil && !errors.Is(err, broker.ErrMissing) {
			return err
		}
	}
	return nil
}
