package sqlite

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
	"github.com/holdfast-mq/holdfast/store"
)

func TestADamagedFailureStoreTakesNothingMore(t *testing.T) {
	s, err := Open(t.Context(), Config{Path: filepath.Join(t.TempDir(), "store.db")})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	write := func(statement string) error {
		return s.FailureTables().Write(t.Context(), "writing", "", func(tx sqldb.Tx) error {
			tx.Exec(statement)
			return nil
		})
	}
	// A table whose first page is that of an index is damaged, and the other table is not.
	if err := write(`CREATE TABLE sound (n); CREATE TABLE broken (n); CREATE INDEX other ON sound (n);
		PRAGMA writable_schema = ON;
		UPDATE sqlite_schema SET rootpage = (SELECT rootpage FROM sqlite_schema WHERE name = 'other') WHERE name = 'broken';
		PRAGMA writable_schema = OFF`); err != nil {
		t.Fatal(err)
	}
	read := s.FailureTables().Read(t.Context(), "reading", func(tx sqldb.Tx) error {
		tx.Each("SELECT n FROM broken", nil, []any{new(int)}, func() {})
		return nil
	})
	for _, err := range []error{read, write("INSERT INTO sound VALUES (1)")} {
		if !errors.Is(err, store.ErrUnreachable) || !strings.HasPrefix(err.Error(), "store: the file is damaged") {
			t.Errorf("got %v, want to hear that the file is damaged", err)
		}
	}
}
