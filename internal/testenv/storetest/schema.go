package storetest

// These cases check a store's migrations, and [store.Outbox.Check], which compares the tables with them.

import (
	"strings"

	"github.com/holdfast-mq/holdfast/store"
)

var schemaCases = []testCase{
	{name: "check_accepts_what_migrate_makes", run: func(fx *fixture) { fx.must(fx.store.Check(fx.ctx())) }},
	{name: "missing_tables_are_named_with_what_to_run", unmigrated: true, run: missingTables},
	{name: "migrating_twice_is_once", run: migrateTwice},
	{name: "two_who_migrate_at_once_do_it_once", unmigrated: true, run: migrateAtOnce},
	{name: "rollback_removes_all_and_migrate_makes_it_again", run: rollBack},
	{name: "a_drifted_column_is_named", run: driftedColumn},
	{name: "tables_of_an_older_version_are_refused", run: olderVersion},
}

func missingTables(fx *fixture) {
	err := fx.store.Check(fx.ctx())
	fx.wantError(err, store.ErrSchema)
	if !strings.Contains(err.Error(), "migrate") {
		fx.Fatalf("the error does not say what to run: %v", err)
	}
	_, err = fx.store.Status(fx.ctx())
	fx.wantError(err, store.ErrSchema)
}

func migrateTwice(fx *fixture) {
	id := fx.add(newEntry(lane1))[0]
	fx.must(fx.store.Migrate(fx.ctx()))
	fx.must(fx.store.Check(fx.ctx()))
	equal(fx, "state", fx.row(id).State, store.Pending)
}

func migrateAtOnce(fx *fixture) {
	const processes = 4
	ended := make(chan error, processes)
	for range processes {
		s, ctx := fx.open(), fx.ctx()
		go func() { ended <- s.Migrate(ctx) }()
	}
	for range processes {
		fx.must(receive(fx, "the migration", ended))
	}
	fx.must(fx.store.Check(fx.ctx()))
	fx.add(newEntry(lane1))
}

func rollBack(fx *fixture) {
	fx.add(newEntry(lane1))
	fx.place.Foreign(fx.T, lane1) // rows that no version would write must not block the rollback
	fx.must(fx.store.Rollback(fx.ctx()))
	fx.wantError(fx.store.Check(fx.ctx()), store.ErrSchema)
	fx.must(fx.store.Rollback(fx.ctx()))
	fx.must(fx.store.Migrate(fx.ctx()))
	fx.must(fx.store.Check(fx.ctx()))
	rows, err := fx.store.List(fx.ctx(), store.Filter{})
	fx.must(err)
	equal(fx, "rows", len(rows), 0)
}

func driftedColumn(fx *fixture) {
	name := fx.place.Drift(fx.T)
	err := fx.store.Check(fx.ctx())
	fx.wantError(err, store.ErrSchema)
	if !strings.Contains(err.Error(), name) {
		fx.Fatalf("the error does not name %q: %v", name, err)
	}
}

func olderVersion(fx *fixture) {
	fx.place.Older(fx.T)
	err := fx.store.Check(fx.ctx())
	fx.wantError(err, store.ErrSchema)
	if !strings.Contains(err.Error(), "migrate") {
		fx.Fatalf("the error does not say what to run: %v", err)
	}
}
