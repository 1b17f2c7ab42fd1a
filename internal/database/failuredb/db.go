// Package failuredb lies between the failure store and its database. It has the transactions, the counters, the
// migrations, the kinds of settings, and each statement whose form depends on the database. It also waits for
// standbys, and notices commits that vanish.
//
// It knows nothing of messages, groups or plans.
package failuredb

import (
	"context"
	"errors"

	"github.com/holdfast-mq/holdfast/internal/sqldb"
	"github.com/holdfast-mq/holdfast/store"
)

// ErrNoStore is returned if the database has no failure store.
var ErrNoStore = errors.New("this database has no failure store: holdfast serve creates it")

// There are three locks. Ingests are serialized, so that messages are numbered in the order of their commits. So are the looks at source
// queues, which change nothing else. All other
// writes are serialized, too. So no count can be wrong and nobody can deadlock, as long as each transaction is short.
const (
	LockArrivals = "arrivals"
	LockSources  = "sources"
	LockStates   = "states"
)

// DB runs the transactions of one store. It may be copied, and used concurrently.
type DB struct {
	Tables   sqldb.DB
	Standbys *Standbys

	journal *journal
}

// New does not ask the database, which may be down.
func New(tables sqldb.DB) DB {
	return DB{Tables: tables, Standbys: newStandbys(tables), journal: newJournal()}
}

// Read runs fn on one snapshot.
func (d DB) Read(ctx context.Context, doing string, fn func(*Tx) error) error {
	t := &Tx{}
	return t.classify(sqldb.Read(ctx, d.Tables, doing, t.around(fn)))
}

// ReadCounters is [DB.Read] in one statement, for an fn that makes no query.
func (d DB) ReadCounters(ctx context.Context, doing string, fn func(*Tx) error) error {
	t := &Tx{}
	return t.classify(sqldb.ReadOne(ctx, d.Tables, doing, t.around(fn)))
}

// Write runs fn while nobody else has the lock, and commits if it returns nil.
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

// around checks the version in each transaction, because a newer program may migrate the store while this one runs.
func (t *Tx) around(fn func(*Tx) error) func(sqldb.Tx) error {
	return func(statements sqldb.Tx) error {
		t.Tx = statements
		t.loadCounters()
		if have := t.Counters[counterVersion]; have != Version {
			return versionError(have)
		}
		if err := fn(t); t.err == nil {
			return err
		}
		return t.err
	}
}

func (t *Tx) classify(err error) error {
	if len(t.Counters) == 0 && errors.Is(err, store.ErrSchema) {
		return ErrNoStore
	}
	return err
}
