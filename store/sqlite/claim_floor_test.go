package sqlite

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

func TestRowsBehindAHeldKeyAreNotReadForEachClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		ctx := t.Context()
		s, err := Open(ctx, Config{Path: filepath.Join(t.TempDir(), "held.db")})
		must(err)
		defer s.Close()
		must(s.Migrate(ctx))
		leases, err := s.Take(ctx, "relay", []store.Lease{{}})
		must(err)
		claimAfter := func(change string, want int) {
			t.Helper()
			_, err := s.writer.ExecContext(ctx, s.sql(change))
			must(err)
			_, err = s.Look(ctx, "relay", leases)
			must(err)
			rows, err := s.Claim(ctx, store.Claim{Leases: leases, Limit: 10})
			if err != nil || len(rows) != want {
				t.Fatalf("after %s: claimed %d rows, want %d: %v", change, len(rows), want, err)
			}
		}
		claimAfter(`INSERT INTO {outbox} (id, lane, destination, keys, payload, ordering_key, state, holds)
			SELECT printf('%08d-0000-0000-0000-000000000000', value), 0, '', '["k"]', x'', 'k', iif(value = 1, 'failed', 'pending'), value = 1
			FROM json_each('[1, 2, 3, 4]')`, 0)
		claimAfter(`UPDATE {outbox} SET ordering_key = 'by hand' WHERE seq = 3`, 0) // shows that the row is not read
		claimAfter(`UPDATE {outbox} SET ordering_key = 'due', due_at = 1 WHERE seq = 4`, 1)
		claimAfter(`SELECT 'nothing'`, 0)
		claimAfter(`UPDATE {outbox} SET state = 'pending' WHERE state = 'publishing'`, 1)
		time.Sleep(2 * time.Minute)
		claimAfter(`SELECT 'two minutes'`, 1)
		claimAfter(`UPDATE {outbox} SET holds = 0`, 1)
	})
}
