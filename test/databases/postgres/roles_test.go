//go:build servers

package postgres

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/store/postgres"
)

// wantError ends the test unless err has that class and its text has each part.
func wantError(t *testing.T, err, class error, parts ...string) {
	t.Helper()
	if !errors.Is(err, class) {
		t.Fatalf("the error is %v, not of the class %q", err, class)
	}
	for _, part := range parts {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("the error does not say %q: %v", part, err)
		}
	}
	if strings.Contains(err.Error(), "its-secret") {
		t.Errorf("the error has the password: %v", err)
	}
}

// addAs adds an entry as another role, in both kinds of transaction.
func (p *testSchema) addAs(t *testing.T, as string) map[string]error {
	t.Helper()
	conn, err := pgx.Connect(testContext(t), as)
	must(t, err)
	defer conn.Close(context.Background())
	tx, err := conn.Begin(testContext(t))
	must(t, err)
	db, err := sql.Open("pgx", as)
	must(t, err)
	defer db.Close()
	sqlTx, err := db.BeginTx(testContext(t), nil)
	must(t, err)
	defer sqlTx.Rollback() //nolint:errcheck // committed, unless the test failed
	results := map[string]error{
		"pgx.Tx": p.layout.Tx(tx).AddOutbox(testContext(t), []store.Entry{newEntry(1)}),
		"sql.Tx": p.layout.SQLTx(sqlTx).AddOutbox(testContext(t), []store.Entry{newEntry(1)}),
	}
	if results["pgx.Tx"] == nil {
		must(t, tx.Commit(testContext(t)))
		must(t, sqlTx.Commit())
	}
	return results
}

func TestAProducerNeedsInsertAlone(t *testing.T) {
	p, s := migrated(t)
	_, as := p.role(t, "INSERT ON "+p.table("outbox"))
	p.exec(t, "REVOKE ALL ON ALL TABLES IN SCHEMA "+p.layout.Schema+" FROM PUBLIC") // ordinary hardening
	for kind, err := range p.addAs(t, as) {
		if err != nil {
			t.Errorf("%s: %v", kind, err)
		}
	}
	rows, err := s.List(testContext(t), store.Filter{})
	must(t, err)
	if len(rows) != 2 {
		t.Errorf("%d rows, want 2", len(rows))
	}
}

func TestARoleWithoutGrantsIsToldWhatToGrant(t *testing.T) {
	p, _ := migrated(t)
	name, as := p.role(t)
	for kind, err := range p.addAs(t, as) {
		t.Log(kind)
		wantError(t, err, store.ErrRefused, "GRANT INSERT ON "+p.table("outbox"))
	}
	s := p.openAt(t, as)
	_, err := s.Claim(testContext(t), store.Claim{Leases: []store.Lease{{Relay: "r"}}, Limit: 1})
	wantError(t, err, store.ErrRefused, "GRANT SELECT, UPDATE ON "+p.table("outbox"))
	p.exec(t, "GRANT SELECT ON "+p.table("holdfast_migrations")+", "+p.table("outbox")+" TO "+name)
	wantError(t, s.Check(testContext(t)), store.ErrRefused, "UPDATE ON "+p.table("outbox"), "DELETE ON "+p.table("relays"), "TO "+name)
}

func TestARelaysGrantsAreEnough(t *testing.T) {
	p, _ := migrated(t)
	_, as := p.role(t, "SELECT ON "+p.table("holdfast_migrations"), "SELECT, UPDATE ON "+p.table("outbox"),
		"SELECT, UPDATE ON "+p.table("leases"), "SELECT, INSERT, UPDATE, DELETE ON "+p.table("relays"), "SELECT, INSERT ON "+p.table("owners"))
	s := p.openAt(t, as)
	must(t, s.Check(testContext(t)))
	_, err := s.Assign(testContext(t), "orders", store.Broker{Kind: "Kafka"})
	must(t, err)
	e := newEntry(3)
	p.add(t, e)
	claim := takeLanes(t, s, 3)[0]
	found, err := s.Look(testContext(t), claim.Leases[0].Relay, claim.Leases)
	must(t, err)
	rows, err := s.Claim(testContext(t), claim)
	must(t, err)
	written, _, err := s.Record(testContext(t), claim.Leases[0].Relay, []store.Outcome{{ID: e.ID, State: store.Published, Confirmed: 1}})
	must(t, err)
	if len(found.Places) != 1 || len(rows) != 1 || len(written) != 1 {
		t.Errorf("found %v, claimed %d, written %v", found.Places, len(rows), written)
	}
	_, err = s.Status(testContext(t))
	must(t, err)
	must(t, s.Yield(testContext(t), claim.Leases[0].Relay, claim.Leases, true))
	_, err = s.Prune(testContext(t), time.Hour, 1, nil)
	wantError(t, err, store.ErrRefused, "DELETE ON "+p.table("outbox"))
}

func TestARelaysRoleKeepsWorkingWhenTheOwnersAreAdded(t *testing.T) {
	p, owner := migrated(t)
	p.exec(t, "DROP TABLE "+p.table("owners"))
	p.exec(t, "ALTER TABLE "+p.table("relays")+" DROP COLUMN broker_kind, DROP COLUMN virtual_host")
	_, relay := p.role(t, "SELECT ON "+p.table("holdfast_migrations"), "SELECT, UPDATE ON "+p.table("outbox"),
		"SELECT, UPDATE ON "+p.table("leases"), "SELECT, INSERT, UPDATE, DELETE ON "+p.table("relays"))
	_, reader := p.role(t, "SELECT ON ALL TABLES IN SCHEMA "+p.layout.Schema)
	p.exec(t, "DELETE FROM "+p.table("holdfast_migrations")+" WHERE version_id >= 10")
	must(t, owner.Migrate(testContext(t)))
	must(t, p.openAt(t, relay).Check(testContext(t)))
	_, err := p.openAt(t, reader).Status(testContext(t))
	must(t, err)
	wantError(t, p.openAt(t, reader).Move(testContext(t), "orders", store.Broker{Kind: "Kafka"}), store.ErrRefused, "UPDATE ON "+p.table("owners"))
}

func TestReadOnlyAccessIsReported(t *testing.T) {
	p, _ := migrated(t)
	name, as := p.role(t, "ALL ON ALL TABLES IN SCHEMA "+p.layout.Schema)
	p.exec(t, "ALTER ROLE "+name+" SET default_transaction_read_only = on")
	for kind, err := range p.addAs(t, as) {
		t.Log(kind)
		wantError(t, err, store.ErrFull, "primary")
	}
	s := p.openAt(t, as)
	wantError(t, s.Check(testContext(t)), store.ErrFull, "primary")
	_, err := s.Beat(testContext(t), store.Relay{ID: "r"})
	wantError(t, err, store.ErrFull, "primary")
}

// TestAFailoverIsFollowed covers an address that leads to a standby, and then to the primary: what was
// connected to the standby must not be asked again.
func TestAFailoverIsFollowed(t *testing.T) {
	p, _ := migrated(t)
	name, as := p.role(t, "ALL ON ALL TABLES IN SCHEMA "+p.layout.Schema)
	s := p.openAt(t, as)
	for what, ask := range map[string]func() error{
		"Check": func() error { return s.Check(testContext(t)) },
		"Beat":  func() error { _, err := s.Beat(testContext(t), store.Relay{ID: "r"}); return err },
		"Prune": func() error { _, err := s.Prune(testContext(t), time.Hour, 1, nil); return err },
	} {
		t.Log(what)
		p.exec(t, "ALTER ROLE "+name+" SET default_transaction_read_only = on")
		p.exec(t, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = $1", name)
		testenv.Eventually(t, waitTimeout, "it meets the standby", func() bool { return errors.Is(ask(), store.ErrFull) })
		p.exec(t, "ALTER ROLE "+name+" RESET default_transaction_read_only")
		must(t, ask())
	}
}

// TestOpenDoesNotConnectAndCheckReportsTheError proves that a database that is down does not keep a
// relay from starting, and that whoever asks is told why and no password.
func TestOpenDoesNotConnectAndCheckReportsTheError(t *testing.T) {
	p := newTestSchema(t)
	for what, c := range map[string]struct {
		url   string
		class error
	}{
		"a wrong password":    {strings.Replace(p.server.URL, ":holdfast@", ":its-secret@", 1), store.ErrRefused},
		"no such database":    {strings.Replace(p.server.URL, "/postgres", "/nowhere_its", 1), store.ErrRefused},
		"nobody listens":      {"postgres://u:its-secret@127.0.0.1:1/postgres", store.ErrUnreachable},
		"a name without host": {"postgres://u:its-secret@host.invalid/postgres?connect_timeout=20", store.ErrUnreachable},
	} {
		t.Run(what, func(t *testing.T) {
			s, err := postgres.Open(testContext(t), postgres.Config{URL: c.url})
			must(t, err)
			defer s.Close()
			wantError(t, s.Check(testContext(t)), c.class)
		})
	}
	for what, url := range map[string]string{
		"no URL": "postgres://u:its-secret@[/x", "a bad setting": "postgres://u:its-secret@127.0.0.1:1/postgres?pool_max_conns=many", "nothing": "",
	} {
		t.Run(what, func(t *testing.T) {
			_, err := postgres.Open(testContext(t), postgres.Config{URL: url})
			wantError(t, err, store.ErrConfig)
		})
	}
}

func TestTheGrantsThatErrorsNameCanBeRun(t *testing.T) {
	p, _ := migrated(t)
	for _, try := range []func(store.Outbox) error{
		func(s store.Outbox) error { return s.Check(testContext(t)) },
		func(s store.Outbox) error { _, err := s.Status(testContext(t)); return err },
	} {
		name, as := p.role(t)
		s := p.openAt(t, as)
		for range 2 { // Check must read the version before it can look at the other grants
			if err := try(s); err != nil {
				_, grants, _ := strings.Cut(err.Error(), "as the tables' owner: ")
				p.exec(t, strings.ReplaceAll(grants, "the_role", name))
			}
		}
		must(t, try(s))
	}
}
