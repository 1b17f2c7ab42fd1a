//go:build servers

package postgres

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/holdfast-mq/holdfast/internal/database/schema"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/store/postgres"
)

// atVersion makes the tables as the release with that version does, and returns the rest of the script.
func atVersion(t *testing.T, version int) (p *testSchema, s *postgres.Store, rest string) {
	t.Helper()
	p = newTestSchema(t)
	script, err := postgres.Script(p.layout, false)
	must(t, err)
	parts := strings.SplitAfter(script, fmt.Sprintf("VALUES (%d, true);\n", version))
	if version <= 3 {
		parts[0] = strings.ReplaceAll(parts[0], "holdfast_migrations", "migrations")
	}
	p.exec(t, parts[0])
	return p, p.open(t), parts[1]
}

// addAsVersion3 adds a due row and a scheduled one, with the columns and the grants of a producer of that version.
func (p *testSchema) addAsVersion3(t *testing.T) {
	t.Helper()
	_, as := p.role(t, "INSERT ON "+p.table("outbox"))
	conn, err := pgx.Connect(testContext(t), as)
	must(t, err)
	defer conn.Close(testContext(t))
	_, err = conn.Exec(testContext(t), `WITH added AS (
		INSERT INTO `+p.table("outbox")+` (id, lane, destination, keys, payload, not_before, scheduled) VALUES
			(gen_random_uuid(), 1, 'orders', '{later}', '', now() + interval '1 day', true), (gen_random_uuid(), 1, 'orders', '{now}', '', NULL, false))
		SELECT pg_notify('outbox', '') WHERE EXISTS (SELECT FROM `+p.table("relays")+` WHERE idle)`)
	must(t, err)
}

func TestVersion3ServicesWorkAfterTheMigration(t *testing.T) {
	for _, by := range []string{"command", "script"} {
		t.Run(by, func(t *testing.T) {
			p, s, rest := atVersion(t, 3)
			if by == "script" {
				p.exec(t, rest)
			} else {
				must(t, s.Migrate(testContext(t)))
			}
			must(t, s.Check(testContext(t)))
			p.addAsVersion3(t)
			if rows := claimAs(t, s, "r", store.Claim{}); len(rows) != 1 || rows[0].Keys[0] != "now" {
				t.Errorf("claimed %+v, want only the due row", rows)
			}
			if by == "script" {
				down, err := postgres.Script(p.layout, true)
				must(t, err)
				p.exec(t, down)
			} else {
				must(t, s.Rollback(testContext(t)))
			}
			must(t, p.noTables(t, true))
		})
	}
}

func TestVersion3IsNamed(t *testing.T) {
	_, s, _ := atVersion(t, 3)
	wantError(t, s.Check(testContext(t)), store.ErrSchema, "at version 3", "needs 11", "holdfast migrate")
}

func TestVersionsOfTheUsersOwnGooseAreNotOurs(t *testing.T) {
	p := newTestSchema(t)
	p.exec(t, `CREATE SCHEMA `+p.layout.Schema+`; CREATE TABLE `+p.table("migrations")+` AS SELECT 42 AS version_id`)
	s := p.open(t)
	wantError(t, s.Check(testContext(t)), schema.ErrAbsent)
	must(t, s.Migrate(testContext(t)))
	must(t, s.Rollback(testContext(t)))
	p.exec(t, `SELECT FROM `+p.table("migrations"))
}

func TestEachOlderVersionIsRefusedUntilItsOwnerMigrates(t *testing.T) {
	for version := 4; version <= 8; version++ {
		p, owner, _ := atVersion(t, version)
		_, as := p.role(t, "ALL ON ALL TABLES IN SCHEMA "+p.layout.Schema)
		s := p.openAt(t, as)
		wantError(t, s.Check(testContext(t)), store.ErrSchema, fmt.Sprint("at version ", version), "needs 11", "holdfast migrate")
		wantError(t, s.Migrate(testContext(t)), store.ErrRefused, "as the tables' owner: run holdfast migrate")
		must(t, owner.Migrate(testContext(t)))
		must(t, s.Migrate(testContext(t))) // as a program does at each start
		must(t, s.Check(testContext(t)))
	}
}

// claimAs takes lane 1 from whoever has it, settles what was left there, and claims.
func claimAs(t *testing.T, s store.Outbox, relay string, c store.Claim) []store.Row {
	t.Helper()
	standing, err := s.Beat(t.Context(), store.Relay{ID: relay})
	must(t, err)
	c.Destination, c.Limit = newEntry(1).Destination, 10
	c.Leases, err = s.Take(t.Context(), relay, standing.Leases[1:2])
	must(t, err)
	_, err = s.Look(t.Context(), relay, c.Leases)
	must(t, err)
	rows, err := s.Claim(t.Context(), c)
	must(t, err)
	return rows
}
