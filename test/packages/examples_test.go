//go:build unix

package packages

import (
	"context"
	"net/url"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

func TestFirstExample(t *testing.T) {
	for _, broker := range []string{"embedded", "rabbitmq"} {
		t.Run(broker, func(t *testing.T) {
			inBothLanguages(t, func(t *testing.T, p *project) {
				if broker == "embedded" {
					p.env = append(p.env, "HOLDFAST_BROKER=embedded:"+t.TempDir())
				}
				p.holdfast(`publish --queue shop/orders --declare --type shop.order.placed --body {"id":1}`)
				p.holdfast(`publish --queue shop/orders --type shop.order.placed --body {"id":"one"}`)
				app := p.start("app" + p.extension)
				p.await("shipping order 1\n", "holdfast: parked")
				must(t, syscall.Kill(-app.Process.Pid, syscall.SIGINT)) // as a terminal does
				app.wantExit(0)
				p.holdfast("peek shop/orders", "malformed")
			})
		})
	}
}

func connect(t *testing.T, u *url.URL) *pgx.Conn {
	conn, err := pgx.Connect(t.Context(), u.String())
	must(t, err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

// useDatabase runs the statements in a new database, and returns a function that asks for one text.
func (p *project) useDatabase(statements ...string) func(query string) string {
	t := p.t
	execute := func(conn *pgx.Conn, statement string) {
		_, err := conn.Exec(context.Background(), statement)
		must(t, err)
	}
	u, err := url.Parse(testenv.NeedPostgres(t).URL)
	must(t, err)
	admin := connect(t, u)
	name := "packages" + testenv.RandomName(26)
	execute(admin, "CREATE DATABASE "+name)
	t.Cleanup(func() { execute(admin, "DROP DATABASE "+name+" WITH (FORCE)") })
	u.Path = "/" + name
	password, _ := u.User.Password()
	p.env = append(p.env, "DATABASE_URL="+u.String(),
		"PGHOST="+u.Hostname(), "PGPORT="+u.Port(), "PGUSER="+u.User.Username(), "PGPASSWORD="+password, "PGDATABASE="+name)
	p.holdfast("migrate")
	db := connect(t, u)
	execute(db, "CREATE TABLE payments (id serial, order_id int, amount int CHECK (amount > 0))")
	for _, statement := range append(statements, "SET application_name = judge") {
		execute(db, statement)
	}
	return func(query string) (text string) {
		must(t, db.QueryRow(t.Context(), "SELECT coalesce(("+query+")::text, '')").Scan(&text))
		return text
	}
}

// Each example meets a failed transaction, a duplicate, and lost connections.
func TestFrameworks(t *testing.T) {
	for example, l := range map[string]language{"with_django": python, "with_sqlalchemy": python, "with-nestjs": node} {
		t.Run(example, func(t *testing.T) {
			p := newProject(t, l)
			ask := p.useDatabase()
			exitCode := 0
			if l == node {
				p.start("../node_modules/typescript/bin/tsc", "--strict", "--skipLibCheck", "--module", "nodenext",
					"--experimentalDecorators", "--emitDecoratorMetadata", example+".ts").wantExit(0)
				exitCode = bySignal // NestJS raises it again
			}
			p.send("shop/orders", `{"id":1,"amount":-1}`, `{"id":2,"amount":5}`, `{"id":2,"amount":5}`)
			app := p.start(example + p.extension)
			testenv.Eventually(t, patience, "the duplicate is seen", func() bool { return ask("SELECT sum(duplicates) FROM holdfast.inbox") == "1" })
			ask("SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE datname = current_database() AND usename = user AND pid <> pg_backend_pid()")
			p.send("shop/orders", `{"id":3,"amount":7}`)
			testenv.Eventually(t, patience, "each good order is paid once", func() bool { return ask("SELECT sum(amount) FROM payments") == "12" })
			app.signal(syscall.SIGTERM)
			app.wantExit(exitCode)
			p.await("in flight 0")
			events := ask("SELECT string_agg(ordering_key || convert_from(payload, 'UTF8'), ' ' ORDER BY ordering_key) FROM holdfast.outbox")
			if events != `2{"id":2,"amount":5} 3{"id":3,"amount":7}` {
				t.Errorf("the outbox has %s", events)
			}
		})
	}
}

func TestDatabaseDrivers(t *testing.T) {
	for l, want := range map[language]string{python: "4", node: "7"} {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			s := newService(t, l)
			ask := s.useDatabase()
			s.write("postgres-values"+l.extension, withSamples(t, "testdata/clients/postgres-values"+l.extension))
			s.run("postgres-values")
			if got := ask(`SELECT count(*) FROM holdfast.outbox WHERE payload = '\xff' AND ordering_key = '7' AND headers->>'tenant' = 'acme'`); got != want {
				t.Errorf("the outbox has %s such messages, want %s", got, want)
			}
			if got := ask("SELECT count(*) FROM holdfast.outbox WHERE not_before > now() + '30 min'"); got != "1" {
				t.Errorf("the outbox has %s messages for later, want 1", got)
			}
		})
	}
}
