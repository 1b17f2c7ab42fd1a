package inbox

// The inbox records each handled message under a consumer name and the message's id. Two handlers that share both would
// take each other's messages for duplicates, and lose their work. So a record also notes its message's place: the queue
// and the type. A renamed queue looks just the same, so a message from another place is neither skipped nor run. It is
// held until a person has declared whether the two places do the same work ([store.Work]).
//
// Different work adds its place to the id's one record, whose lock keeps all deliveries of that id apart.

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/store"
)

// recordMessage records a message in tx, and returns true unless it is a duplicate of earlier. It sets handled.Later,
// which [forget] needs.
func recordMessage(ctx context.Context, tx store.InboxTx, handled *store.Handled) (first bool, earlier store.Handled, err error) {
	first, earlier, err = tx.RecordInbox(ctx, *handled)
	if err == nil && !first {
		first, err = addIfDifferentWork(ctx, tx, handled, earlier)
	}
	if !first && earlier.Later != "" { // a person may run a duplicate again, and forget must then leave all these places
		handled.Later = earlier.Later.With(handled.Place())
	}
	return first, earlier, err
}

// addIfDifferentWork is for a message whose id has the record earlier. Unless the message is a duplicate, it adds its
// place to that record.
func addIfDifferentWork(ctx context.Context, tx store.InboxTx, handled *store.Handled, earlier store.Handled) (added bool, err error) {
	if hasPlaceOf(earlier, *handled) {
		return false, nil
	}
	if same, err := tx.ComparePlaces(ctx, earlier, handled.Place()); same || err != nil {
		return false, err
	}
	return true, addPlace(ctx, tx, handled, earlier)
}

// hasPlaceOf recognises a plain duplicate, without asking the database.
func hasPlaceOf(earlier, handled store.Handled) bool {
	return slices.ContainsFunc(earlier.Places(), handled.Place().Storable().Matches)
}

func addPlace(ctx context.Context, tx store.InboxTx, handled *store.Handled, earlier store.Handled) error {
	handled.Later = earlier.Later.With(handled.Place().Storable())
	return tx.SetLaterPlaces(ctx, handled.Consumer, handled.ID, handled.Later)
}

// forget takes back what tx has recorded of a message, and leaves the record of other places. It may be called twice.
func forget(ctx context.Context, tx store.InboxTx, handled store.Handled) error {
	if handled.Later == "" {
		return tx.ForgetInbox(ctx, handled.Consumer, handled.ID)
	}
	return tx.SetLaterPlaces(ctx, handled.Consumer, handled.ID, handled.Later.WithoutLast())
}

// recordingError returns the verdict on a message that could not be looked up or recorded.
func recordingError(handled store.Handled, err error) error {
	if errors.Is(err, store.ErrOtherPlace) {
		return holdfast.Hold(err) // without the id, because the commands in its text settle all ids
	}
	return outageIfUnmigrated(fmt.Errorf("inbox: %s: recording %s: %w", handled.Consumer, handled.ID, err))
}
