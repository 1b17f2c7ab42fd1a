package failures_test

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
)

type restorableDB struct {
	sqldb.DB
	identity string
}

func (db *restorableDB) FailureTables() sqldb.DB { return db }

func (db *restorableDB) Identity(sqldb.Tx) string { return db.identity }

func TestRestore_stops_the_plans_that_would_send_by_themselves(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	db := &restorableDB{DB: openTables(t), identity: "live"}
	s := &incidentSite{T: t, store: failures.New(db)}
	check(s.store.Migrate(ctx))
	check(s.server().CheckForRestore(ctx))
	for range 4 {
		s.fail(1, "no rate")
		_, err := s.store.Plans.New(ctx, failures.Request{Kind: failures.Replay, Filter: "state:waiting"}, onCall)
		check(err)
	}
	check(s.store.Plans.Start(ctx, 1, onCall))
	check(s.store.Plans.KeepTrying(ctx, 2, failures.RetryOptions{}, onCall))
	check(s.store.Plans.StartAfterRelease(ctx, 3, onCall))
	check(s.server().CheckForRestore(ctx))
	s.expect("new")

	db.identity = "restored"
	check(s.server().CheckForRestore(ctx))
	for _, n := range s.expect("restored", "plan_stopped", "plan_stopped", "plan_stopped")[1:] {
		p, err := s.store.Plans.Get(ctx, n.Plan)
		check(err)
		if p.ID == 4 || p.AwaitsRelease || !strings.Contains(p.Note, "restored or moved, or a failover") {
			t.Errorf("the plan is %+v", p)
		}
		check(s.store.Plans.Start(ctx, p.ID, onCall))
	}
	check(s.server().CheckForRestore(ctx))
	s.expect("over", "over", "over")
	check(s.store.DismissRestore(ctx, onCall))
	s.expect("over")
}
