package doctor

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

// Tables is the part of an outbox's and inbox's database that the doctor reads.
type Tables interface {
	Check(ctx context.Context) error
	Status(ctx context.Context) (store.Status, error)
	Inboxes(ctx context.Context) ([]store.InboxStatus, error)
	AsideReasons(ctx context.Context) ([]store.AsideGroup, error)
}

// remoteClock is a store whose database is on another machine.
type remoteClock interface {
	Clock(ctx context.Context) (time.Time, error)
}

// LookAtStore gathers the facts about an outbox and an inbox. name is how findings refer to the database.
//
// A wrong schema or a refused request is not an error: it goes into [StoreFacts].Err, and LookAtStore returns all that
// it could still read. An error is of class [store.ErrUnreachable].
func LookAtStore(ctx context.Context, tables Tables, name string) (*StoreFacts, error) {
	f := &StoreFacts{Name: name, Err: tables.Check(ctx)}
	if errors.Is(f.Err, store.ErrNoRelay) { // the doctor only reads, so its database role need not be fit for a relay
		f.Err = nil
	}
	if f.Err != nil && !errors.Is(f.Err, store.ErrSchema) && !errors.Is(f.Err, store.ErrRefused) {
		return nil, f.Err
	}
	var errs [3]error
	f.At = time.Now()
	f.Outbox, errs[0] = tables.Status(ctx)
	f.Inboxes, errs[1] = tables.Inboxes(ctx)
	f.Asides, errs[2] = tables.AsideReasons(ctx)
	if err := errors.Join(errs[:]...); err != nil && f.Err == nil { // otherwise f.Err already explains a failed read
		return nil, err
	}
	if c, ok := tables.(remoteClock); ok {
		asked := time.Now()
		if databaseTime, err := c.Clock(ctx); err == nil {
			// Assume that the database read its clock halfway through the round trip.
			f.Clock = databaseTime.Sub(asked.Add(time.Since(asked) / 2))
			f.Known = true
		}
	}
	return f, nil
}
