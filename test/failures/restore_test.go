package failures

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

func TestServer_notices_its_lost_commit_although_another_has_caught_up(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		newBrokerEnv(s).serve()
		testenv.Eventually(s, patience, "it runs", func() bool { return s.status().Served })
		s.ingest(orders("orders", 1)...)
		must(s, s.execSQL(`DELETE FROM {server_commits} WHERE lock_name = 'arrivals'`)) // the shared counters show nothing
		s.ingest(orders("orders", 1)...)
		equal(s, "warnings", len(s.status().LeftOut), 1)

		wantErrorIs(s, s.WithinSources(func(failures.Source) bool { return false }).DismissRestore(s.ctx, anna), failures.ErrOutside)
		must(s, s.DismissRestore(s.ctx, anna))
		s.ingest(orders("orders", 1)...)
		wantErrorIs(s, s.DismissRestore(s.ctx, anna), failures.ErrConflict)
	})
}

func TestServer_that_starts_after_an_outage_believes_one_that_has_outlived_it(t *testing.T) {
	t.Parallel()
	s := newTestStore(t, openPostgres(t, testenv.NeedPostgres(t).URL, newSchema(t)))
	newBrokerEnv(s).serve()
	testenv.Eventually(s, patience, "it runs", func() bool { return s.status().Served })
	must(s, s.execSQL(`UPDATE {counters} SET n = n - $1 WHERE name = 'served_at' OR name LIKE 'running %'`, time.Hour.Microseconds()))
	other := newBrokerEnv(&testStore{TB: t, ctx: s.ctx, Store: failures.New(s.db)})
	server := other.server()
	other.background(server.Run)
	testenv.Eventually(s, patience, "the other runs", func() bool { return server.Err() == nil })
	equal(s, "restored at", s.status().RestoredAt, time.Time{})
}
