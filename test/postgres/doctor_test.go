package postgres

import (
	"context"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/store/postgres"
)

// examine looks at a store as `holdfast doctor` does.
func examine(t *testing.T, s *postgres.Store, limits doctor.Limits) (*doctor.StoreFacts, []string) {
	t.Helper()
	facts, err := doctor.LookAtStore(testContext(t), s, "db")
	must(t, err)
	var ids []string
	for _, found := range doctor.Examine(&doctor.Facts{Now: time.Now(), Store: facts, Limits: limits}).Findings {
		ids = append(ids, found.ID)
	}
	return facts, ids
}

// lenientLimits tolerates clock readings on a loaded machine.
var lenientLimits = doctor.Limits{ClockSkew: time.Minute}

func TestTheDoctorFindsNothingInAStoreThatIsWell(t *testing.T) {
	p, s := migrated(t)
	p.add(t, newEntry(1))
	facts, found := examine(t, s, lenientLimits)
	if len(found) > 0 || facts.Err != nil || !facts.Known || facts.Clock.Abs() > time.Minute || len(facts.Outbox.Groups) != 1 {
		t.Errorf("found %q in %+v", found, facts)
	}
}

func TestTheDoctorFindsATransactionThatHoldsRowsBack(t *testing.T) {
	p, s := migrated(t)
	tx := p.begin(t)
	_, err := tx.Exec(testContext(t), `SELECT 1 FROM `+p.table("outbox")+` FOR UPDATE`)
	must(t, err)
	soon := doctor.Limits{ClockSkew: time.Minute, OutboxAge: time.Millisecond}
	testenv.Eventually(t, waitTimeout, "it is found", func() bool {
		_, found := examine(t, s, soon)
		return slices.Equal(found, []string{"HF106"})
	})
	must(t, tx.Rollback(testContext(t)))
	if _, found := examine(t, s, soon); len(found) > 0 {
		t.Errorf("found %q after its end", found)
	}
}

func TestTheDoctorReportsSchemaDriftAndGoesOn(t *testing.T) {
	p, s := migrated(t)
	p.add(t, newEntry(1))
	p.exec(t, `DROP INDEX `+p.table("outbox_published"))
	facts, found := examine(t, s, lenientLimits)
	if !slices.Equal(found, []string{"HF108"}) || len(facts.Outbox.Groups) != 1 {
		t.Errorf("found %q in %+v", found, facts)
	}
	wantError(t, facts.Err, store.ErrSchema, "outbox_published")
}

func TestTheDoctorReportsMissingGrants(t *testing.T) {
	p, _ := migrated(t)
	_, as := p.role(t)
	facts, found := examine(t, p.openAt(t, as), lenientLimits)
	if !slices.Equal(found, []string{"HF108"}) {
		t.Errorf("found %q in %+v", found, facts)
	}
	wantError(t, facts.Err, store.ErrRefused)
}

func TestTheDoctorNeedsOnlyToRead(t *testing.T) {
	p, _ := migrated(t)
	p.add(t, newEntry(1))
	name, as := p.role(t, "SELECT ON ALL TABLES IN SCHEMA "+p.layout.Schema)
	if facts, found := examine(t, p.openAt(t, as), lenientLimits); len(found) > 0 || len(facts.Outbox.Groups) != 1 {
		t.Errorf("found %q in %+v", found, facts)
	}
	p.exec(t, "ALTER ROLE "+name+" SET default_transaction_read_only = on")
	if facts, found := examine(t, p.openAt(t, as), lenientLimits); len(found) > 0 || len(facts.Outbox.Groups) != 1 {
		t.Errorf("found %q in %+v", found, facts)
	}
}

// ownDatabase migrates a new database, for a test that changes more than a schema.
func ownDatabase(t *testing.T, p *testSchema) *url.URL {
	t.Helper()
	name := "d_" + random()
	p.exec(t, "CREATE DATABASE "+name)
	t.Cleanup(func() {
		if _, err := p.pool.Exec(context.Background(), "DROP DATABASE "+name+" WITH (FORCE)"); err != nil {
			t.Errorf("cleaning up: %v", err)
		}
	})
	u, err := url.Parse(p.server.URL)
	must(t, err)
	u.Path = "/" + name
	must(t, p.openAt(t, u.String()).Migrate(testContext(t)))
	return u
}

// Hosting providers make a whole database read-only when its disk is nearly full.
func TestTheDoctorTellsADatabaseThatIsReadOnlyForEveryone(t *testing.T) {
	p := newTestSchema(t)
	u := ownDatabase(t, p)
	p.exec(t, "ALTER DATABASE "+u.Path[1:]+" SET default_transaction_read_only = on")
	_, err := doctor.LookAtStore(testContext(t), p.openAt(t, u.String()), "db")
	wantError(t, err, store.ErrFull, "whole database")
}

func TestCheckNeedsNoRightToReadTheServersSettings(t *testing.T) {
	p, role := newTestSchema(t), "r_"+random()
	p.exec(t, "CREATE ROLE "+role+" LOGIN PASSWORD 'secret'")
	t.Cleanup(func() {
		if _, err := p.pool.Exec(context.Background(), "DROP ROLE "+role); err != nil {
			t.Errorf("cleaning up: %v", err)
		}
	})
	u := ownDatabase(t, p)
	owner, err := pgx.Connect(testContext(t), u.String())
	must(t, err)
	defer owner.Close(context.Background())
	_, err = owner.Exec(testContext(t), "REVOKE ALL ON pg_settings FROM PUBLIC; GRANT USAGE ON SCHEMA "+p.layout.Schema+" TO "+role+
		"; GRANT ALL ON ALL TABLES IN SCHEMA "+p.layout.Schema+" TO "+role)
	must(t, err)
	u.User = url.UserPassword(role, "secret")
	must(t, p.openAt(t, u.String()).Check(testContext(t)))

	p.exec(t, "ALTER ROLE "+role+" SET default_transaction_read_only = on")
	wantError(t, p.openAt(t, u.String()).Check(testContext(t)), store.ErrNoRelay, "only reads")
}

// The doctor may watch the broker for minutes after it has read the tables.
func TestTheDoctorJudgesRelaysAsOfItsLookAtTheTables(t *testing.T) {
	p, s := migrated(t)
	p.add(t, newEntry(1))
	p.exec(t, `UPDATE `+p.table("outbox")+` SET created_at = now() - interval '1 hour'`)
	_, err := s.Beat(testContext(t), store.Relay{ID: "r"})
	must(t, err)
	facts, _ := examine(t, s, lenientLimits)
	found := doctor.Examine(&doctor.Facts{Now: time.Now().Add(time.Hour), Store: facts, Limits: lenientLimits}).Findings
	if len(found) != 1 || found[0].ID != "HF100" {
		t.Errorf("found %+v, want only the row that waits", found)
	}
}
