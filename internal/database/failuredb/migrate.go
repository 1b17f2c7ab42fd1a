package failuredb

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/holdfast-mq/holdfast/store"
)

// Version is that of the tables, and of the records in them. A program stops at any other.
const Version = 1

const counterVersion = "version"

type versionError int64

func (have versionError) Error() string {
	return fmt.Sprintf("the failure store has version %d, and this program works with version %d: use the same Holdfast as the newest holdfast serve", int64(have), Version)
}

func (versionError) Unwrap() error { return store.ErrSchema }

// Check returns [ErrNoStore] or [store.ErrSchema], unless this program can use the store.
func (d DB) Check(ctx context.Context) error {
	return d.Read(ctx, "checking the failure store", func(*Tx) error { return nil })
}

// Migrate creates the store, or updates it.
func (d DB) Migrate(ctx context.Context, files fs.FS) error {
	err := d.Check(ctx) // a role that may not create tables can still use a store that is there
	if !errors.Is(err, ErrNoStore) && !errors.Is(err, store.ErrSchema) {
		return err
	}
	if err := d.Tables.Migrate(ctx, files); err != nil {
		return err
	}
	return d.Check(ctx)
}
