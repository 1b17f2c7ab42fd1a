// Package failuredb lies between the failure store (package failures) and its database. The failure store keeps
// messages that consumers could not process. A "server" in this package is a process of holdfast serve, which fills and
// runs that store. Several servers may share one store.
//
// Start with [DB] and [Tx], which run transactions and load the store's named counters. The package also has the
// migrations, the kinds of settings, and each statement whose form depends on the database. It waits for standbys
// (standbys.go), and notices commits that a failover or a restore has lost (journal.go). It knows nothing of the
// messages themselves.
package failuredb

import (
	"context"
	"errors"

	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
	"github.com/holdfast-mq/holdfast/store"
)

// ErrNoStore is returned if the database has no failure store.
var ErrNoStore = errors.New("this database has no failure store: holdfast serve creates it")

// Each write takes one of three locks, so the writes of one kind are serialized. That keeps counts exact and rules out
// deadlocks, but each transaction must be short.
const (
	LockArrivals = "arrivals" // for storing new messages, numbered in commit order, and for related writes
	LockSources  = "sources"  // for recording the state of the queues that consumers read
	LockStates   = "states"   // for all other writes
)

// DB runs the transactions of one store. It may be copied, and used concurrently.
type DB struct {
	Tables   sqldb.DB
	Standbys *Standbys

	journal *journal
}

// New returns the DB for these tables. It does not contact the database, which may be down.
func New(tables sqldb.DB) DB {
	return DB{Tables: tables, Standbys: newStandbys(tables), journal: newJournal()}
}

// Read runs fn on one snapshot. doing says what the caller is doing, for the text of an error.
func (d DB) Read(ctx context.Context, doing string, fn func(*Tx) error) error {
	t := &Tx{}
	return t.classify(sqldb.Read(ctx, d.Tables, doing, t.withCounters(fn)))
}

// ReadCounters is a cheaper [DB.Read] for an fn that makes no query, and only reads [Tx].Counters and [Tx].Now.
func (d DB) ReadCounters(ctx context.Context, doing string, fn func(*Tx) error) error {
	t := &Tx{}
	return t.classify(sqldb.ReadOne(ctx, d.Tables, doing, t.withCounters(fn)))
}

// Write runs fn while nobody else has the lock, and commits if fn returns nil. If it finds that earlier commits have
// vanished (see [DB.WatchCommits]), it records that loss first, and then starts again.
func (d DB) Write(ctx context.Context, doing, lock string, fn func(*Tx) error) error {
	for {
		if err := d.checkedWrite(ctx, doing, lock, fn); !errors.Is(err, errLoss) {
			return err
		}
		if err := d.recordLoss(ctx); err != nil {
			return err
		}
	}
}

// withCounters adapts fn to a transaction of [sqldb.DB]. Before fn runs, it binds t to that transaction, loads the
// counters, and checks the store's version: a newer program may migrate the store while this one runs. An error that
// was passed to [Tx.Fail] replaces the result of fn.
func (t *Tx) withCounters(fn func(*Tx) error) func(sqldb.Tx) error {
	return func(statements sqldb.Tx) error {
		t.Tx = statements
		t.loadCounters()
		err := t.checkVersion()
		if isAccepted := t.acceptsUnmigrated && errors.Is(err, ErrNotMigrated); err != nil && !isAccepted {
			return err
		}
		err = fn(t)
		if t.err != nil {
			return t.err
		}
		return err
	}
}

// classify turns a schema error into [ErrNoStore] if not even the counters could be read.
func (t *Tx) classify(err error) error {
	if len(t.Counters) == 0 && errors.Is(err, store.ErrSchema) {
		return ErrNoStore
	}
	return err
}
