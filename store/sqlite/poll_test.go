package sqlite

import (
	"path/filepath"
	"testing"

	"github.com/holdfast-mq/holdfast/store"
)

// afterSQL is a new store in which these statements have run.
func afterSQL(t *testing.T, statements string) *Store {
	t.Helper()
	s, err := Open(t.Context(), Config{Path: filepath.Join(t.TempDir(), "rows.db"), Relaxed: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	if err = s.Migrate(t.Context()); err == nil {
		_, err = s.exec(t.Context(), "preparing", statements)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestAPollOpensOnlyTheFirstOfManyDueRows(t *testing.T) {
	s := afterSQL(t, `UPDATE {leases} SET relay = 'r';
WITH RECURSIVE n (i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < 5000)
INSERT INTO {outbox} (id, lane, destination, keys, payload, due_at) SELECT i, 0, 'd', '["k"]', x'', 1 FROM n`)
	for _, want := range []int{5001, 0} {
		if _, err := s.Look(t.Context(), "r", []store.Lease{{Relay: "r"}}); err != nil {
			t.Fatal(err)
		}
		first, err := get(t.Context(), s, "a row", scanInt, `SELECT coalesce(min(seq), 0) FROM {outbox} WHERE due_at IS NOT NULL`)
		if err != nil || first != want {
			t.Errorf("the first row that waits is %d, want %d: %v", first, want, err)
		}
	}
}
