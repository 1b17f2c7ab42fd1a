package storetest

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

// Store is what a store under test must implement.
type Store interface {
	store.Outbox
	store.Inbox
	store.SetAsides

	// Migrate creates the tables, or brings them up to this version. It may be called twice, and from several processes
	// at once.
	Migrate(ctx context.Context) error

	// Rollback removes all that Migrate made.
	Rollback(ctx context.Context) error
}

// Writes are a store's writes in a caller's transaction.
type Writes interface {
	store.OutboxTx
	store.InboxTx
	store.SetAsideTx
}

// Tx is a transaction that the application has begun, wrapped by the store under test.
type Tx struct {
	Writes
	Commit   func(ctx context.Context) error
	Rollback func(ctx context.Context) error // after a commit it changes nothing
}

// Env describes a store to the suite, and lets the suite control it. Its functions may be called from several goroutines
// at once.
type Env struct {
	// Name distinguishes this configuration from others.
	Name string

	// New creates an empty schema or database file for one test alone, and removes it when the test ends. Required.
	New func(t *testing.T) Place

	// LocksWhole says that a writer locks the whole database: there are no row locks. Place.LockRow is then not needed,
	// and cases about the database lock replace those about row locks.
	LocksWhole bool

	// Slow multiplies how long the suite waits for anything. 0 means 1.
	Slow float64
}

// Place is the schema or database file with the tables of one test, and the suite's means to manipulate it. All fields
// are required, unless they say otherwise.
type Place struct {
	// Open opens a store on the place, as another process would, and does not migrate. The suite may call close twice.
	Open func(t *testing.T) (s Store, close func())

	// Begin has a function for each kind of transaction that the store wraps, such as "pgx.Tx" and "*sql.Tx". Each
	// begins a transaction as an application would.
	Begin map[string]func(t *testing.T) Tx

	// Backdate moves a timestamp of a row into the past, bypassing the store. id is the row's id, or the message id for
	// an inbox record.
	Backdate func(t *testing.T, m Moment, id string, by time.Duration)

	// Foreign inserts outbox rows that no version of the store would write: with an unknown state, an unknown lane
	// (partition of the outbox), or headers that are not text. One of them goes into lane. It returns how many rows the
	// tables accepted.
	Foreign func(t *testing.T, lane int) int

	// Drift alters a column, so that it differs from what the migrations create, and returns its name.
	Drift func(t *testing.T) string

	// Older makes migrated tables look as if an older version had left them.
	Older func(t *testing.T)

	// Reset makes a published outbox row pending again, bypassing the store.
	Reset func(t *testing.T, id string)

	// LockRow locks one row of the outbox in a separate transaction, until unlock is called. unlock may be called twice.
	// See Env.LocksWhole.
	LockRow func(t *testing.T, id string) (unlock func())
}

// Moment names a timestamp column. The set is closed.
type Moment string

// The moments.
const (
	Created   Moment = "created"   // Row.CreatedAt
	Claimed   Moment = "claimed"   // Row.PublishingSince
	Published Moment = "published" // Row.PublishedAt
	Handled   Moment = "handled"   // Handled.At
	SetAside  Moment = "set aside" // Aside.At: when a consumer stored a message that it could not apply yet
)

const (
	// waitTimeout is how long the suite waits for what must happen, at Slow 1.
	waitTimeout = time.Minute

	// pollInterval is the pause between two checks of a condition.
	pollInterval = 10 * time.Millisecond

	// quietPeriod is how long the suite watches for what must not happen.
	quietPeriod = 150 * time.Millisecond
)

func (e *Env) timeout() time.Duration {
	if e.Slow > 0 {
		return time.Duration(float64(waitTimeout) * e.Slow)
	}
	return waitTimeout
}

func (e *Env) check(t *testing.T) {
	t.Helper()
	if e.New == nil {
		t.Fatal("storetest: Env.New is required")
	}
}

func (p *Place) check(t *testing.T, e *Env) {
	t.Helper()
	required := map[string]bool{
		"Open": p.Open != nil, "Begin": len(p.Begin) > 0, "Backdate": p.Backdate != nil, "Foreign": p.Foreign != nil, "Reset": p.Reset != nil,
		"Drift": p.Drift != nil, "Older": p.Older != nil, "LockRow": p.LockRow != nil || e.LocksWhole,
	}
	for field, given := range required {
		if !given {
			t.Fatalf("storetest: Place.%s is required", field)
		}
	}
}
