package failuredb

// The counter "version" says which form the tables and their records have. Each transaction of every release checks it
// first, so raising it shuts out the programs that would misread the store, even those that are running.
//
// The migration files have numbers of their own. They are only looked at while the version is too low, so a new one
// needs a new version.

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
	"github.com/holdfast-mq/holdfast/store"
)

// Version is the version that this program works with. Its transactions fail on any other.
const Version = 2

const counterVersion = "version"

// ErrNotMigrated is the [store.ErrSchema] of a store that needs [DB.Migrate].
var ErrNotMigrated error = versionError(1)

// versionError is the version of a store that this program cannot use.
type versionError int64

func (have versionError) Error() string {
	remedy := "use the same Holdfast as the newest holdfast serve"
	if have < Version {
		remedy = "upgrade holdfast serve, or run holdfast store migrate. After that, older releases cannot use the store"
	}
	return fmt.Sprintf("the failure store has version %d, and this program works with version %d: %s", int64(have), Version, remedy)
}

func (versionError) Unwrap() error { return store.ErrSchema }

// checkVersion returns an error unless the store has this program's version.
func (t *Tx) checkVersion() error {
	if have := t.Counters[counterVersion]; have != Version {
		return versionError(have)
	}
	return nil
}

// Check returns [ErrNoStore], [ErrNotMigrated] or another [store.ErrSchema], unless this program can use the store.
func (d DB) Check(ctx context.Context) error {
	return d.Read(ctx, "checking the failure store", func(*Tx) error { return nil })
}

// ReadBeforeMigration is a [DB.Read] that also works on a store which needs [DB.Migrate]. fn may only read what no
// migration adds or changes.
func (d DB) ReadBeforeMigration(ctx context.Context, doing string, fn func(*Tx) error) error {
	t := &Tx{acceptsUnmigrated: true}
	return t.classify(sqldb.Read(ctx, d.Tables, doing, t.withCounters(fn)))
}

// Migrate creates the store, or brings it to [Version]. It applies the pending files, raises the version and calls
// convert in one transaction, which has all locks. convert gets the [DB.Identity] from before the change of version.
func (d DB) Migrate(ctx context.Context, files fs.FS, convert func(t *Tx, formerIdentity string)) error {
	checked := d.Check(ctx)
	exists := errors.Is(checked, ErrNotMigrated)
	if !exists && !errors.Is(checked, ErrNoStore) {
		return checked
	}
	if err := d.Tables.Verify(ctx); err != nil { // a write to a damaged file may destroy what a rescue could read
		return err
	}
	if err := d.Standbys.Refresh(ctx); err != nil { // convert may ask for the timeline
		return err
	}
	err := d.Tables.Migrate(ctx, files, []string{LockArrivals, LockSources, LockStates}, func(statements sqldb.Tx) error {
		t := &Tx{Tx: statements}
		t.loadCounters()
		if err := t.checkVersion(); !errors.Is(err, ErrNotMigrated) { // another process was faster
			return err
		}
		formerIdentity := d.Identity(t)
		t.SetCounter(counterVersion, Version)
		convert(t, formerIdentity)
		return t.err
	})
	if exists && errors.Is(err, store.ErrRefused) {
		return fmt.Errorf("the failure store is not migrated: run holdfast store migrate with a role that owns its tables, and may create more: %w", err)
	}
	return err
}
