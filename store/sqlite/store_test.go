package sqlite

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	modernc "modernc.org/sqlite"

	"github.com/holdfast-mq/holdfast/store"
)

// cancelledConnector is a file whose connections run BEGIN and then report the end of the context.
// The driver does that if the context ends at the right moment.
type cancelledConnector string

func (cancelledConnector) Driver() driver.Driver { return &modernc.Driver{} }

func (c cancelledConnector) Connect(context.Context) (driver.Conn, error) {
	conn, err := c.Driver().Open(dsn(string(c), true))
	return cancelledConn{conn}, err
}

type cancelledConn struct{ driver.Conn }

func (c cancelledConn) ExecContext(ctx context.Context, statement string, args []driver.NamedValue) (driver.Result, error) {
	result, err := c.Conn.(driver.ExecerContext).ExecContext(ctx, statement, args)
	if err == nil && strings.HasPrefix(statement, "BEGIN") {
		return nil, context.Canceled
	}
	return result, err
}

func TestACancelledBeginLeavesNoTransaction(t *testing.T) {
	db := sql.OpenDB(cancelledConnector(filepath.Join(t.TempDir(), "begin.db")))
	defer db.Close()
	s, err := Open(t.Context(), Config{DB: db})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for range 2 {
		if err := s.WithInbox(t.Context(), func(store.InboxTx) error { return nil }); !errors.Is(err, context.Canceled) {
			t.Fatalf("got %v, want the end of the context", err)
		}
	}
}
