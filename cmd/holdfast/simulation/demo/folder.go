package demo

import (
	"context"
	"path/filepath"
	"strings"

	"github.com/holdfast-mq/holdfast/store/sqlite"
)

// A demo keeps its state in one folder, so that a later run can continue: its ledger of handled orders, the failure
// store, and the broker's data.

// storeFile is the failure store's SQLite file.
const storeFile = "store.db"

// LedgerIn is the path of the ledger in a demo's folder.
func LedgerIn(dir string) string { return filepath.Join(dir, "ledger") }

// StoreIn is the URL of the failure store in a demo's folder.
func StoreIn(dir string) string {
	return "sqlite:" + strings.ReplaceAll(filepath.Join(dir, storeFile), "%", "%25") // in a URL, % begins an escape
}

// OpenStore opens the database of [StoreIn].
func OpenStore(ctx context.Context, dir string) (*sqlite.Store, error) {
	return sqlite.Open(ctx, sqlite.Config{Path: filepath.Join(dir, storeFile)})
}

// BrokerIn is the folder of the embedded broker in a demo's folder.
func BrokerIn(dir string) string { return filepath.Join(dir, "broker") }
