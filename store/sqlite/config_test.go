package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/holdfast-mq/holdfast/store"
)

func openAndClose(ctx context.Context, c Config) error {
	s, err := Open(ctx, c)
	if err != nil {
		return err
	}
	s.Close()
	return nil
}

// lockNewFile holds the write lock of a file that is not in WAL mode.
func lockNewFile(t *testing.T) (path string, unlock func()) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "new.db")
	db, err := sql.Open("sqlite", plainDSN(path)+"&_txlock=immediate")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })
	tx, err := db.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	return path, func() { _ = tx.Rollback() }
}

func TestOpenWaitsForTheWriterOfANewFile(t *testing.T) {
	for event, want := range map[string]error{"unlock": nil, "cancel": context.Canceled, "nothing": store.ErrBusy} {
		for _, bulk := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s,bulk=%v", event, bulk), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					path, unlock := lockNewFile(t)
					defer unlock()
					ctx, cancel := context.WithCancel(t.Context())
					defer cancel()
					opened := make(chan error, 1)
					go func() { opened <- openAndClose(ctx, Config{Path: path, Bulk: bulk}) }()
					synctest.Wait()
					switch event {
					case "unlock":
						unlock()
					case "cancel":
						cancel()
					}
					if err := <-opened; !errors.Is(err, want) {
						t.Errorf("Open returned %v, want %v", err, want)
					}
				})
			})
		}
	}
}

func TestSeveralStoresOpenANewFileAtOnce(t *testing.T) {
	for range 10 {
		path := filepath.Join(t.TempDir(), "new.db")
		var opening sync.WaitGroup
		for _, bulk := range []bool{true, true, false, false} {
			opening.Go(func() {
				if err := openAndClose(t.Context(), Config{Path: path, Bulk: bulk}); err != nil {
					t.Error(err)
				}
			})
		}
		opening.Wait()
	}
}
