package failures

import (
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestMigrate_adds_to_an_earlier_store_which_can_be_rescued_before_and_after(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		// A restored dump of an earlier release leaves the new table behind. That release's own store lacks it.
		for round, undo := range []string{`DELETE FROM {server_commits}`, `DROP TABLE {server_commits}`} {
			must(s, s.execSQL(undo))
			must(s, s.execSQL(`DELETE FROM {counters} WHERE name = 'revision'`))
			must(s, s.execSQL(`DELETE FROM {migrations} WHERE version_id > 1`))
			s.ingestAndGroup(orders("orders", 1)...)
			for _, pending := range []bool{true, false} {
				equal(s, "pending", s.status().MigrationPending, pending)
				rescued := 0
				_, err := s.Rescue(s.ctx, 0, func(string, *broker.Stored) error {
					rescued++
					return nil
				})
				must(s, err)
				equal(s, "rescued", rescued, round+1)
				must(s, s.Migrate(s.ctx))
			}
		}
	})
}
