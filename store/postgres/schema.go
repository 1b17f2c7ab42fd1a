package postgres

// This file creates the tables of the outbox and the inbox, and checks that a relay, the worker that publishes the
// outbox, can use them.

import (
	"context"
	"database/sql"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/holdfast-mq/holdfast/internal/database/schema"
	"github.com/holdfast-mq/holdfast/store"
)

//go:embed migrations/*.sql
var migrations embed.FS

// expectedSchema is the result of the migrations, as describe reports it. It leaves out outbox.scheduled and relays.idle,
// which nothing uses.
//
//go:embed expected.txt
var expectedSchema string

// migrationSet describes the migrations of a layout.
func (n tableNames) migrationSet() schema.Set {
	files, _ := fs.Sub(migrations, "migrations") // the name is valid
	return schema.Set{
		Dialect: schema.Postgres, Files: files, Values: n.values(), Versions: n.table("holdfast_migrations"), Schema: n.schema,
		// Up to version 3, the version table was named "migrations". Another tool may use that name too, so the table is
		// taken for Holdfast's only if "leases" exists beside it.
		Former: schema.Former{Table: n.table("migrations"), Beside: n.table("leases"), Until: 3},
	}
}

// Script returns the SQL that creates the tables of a layout, or with down the SQL that
// removes them, for your own migration tool. The SQL records the version, so that
// [Store.Check] accepts the tables.
func Script(l Layout, down bool) (string, error) {
	n, err := l.names()
	if err != nil {
		return "", err
	}
	return n.migrationSet().Script(down)
}

// Migrate creates the schema and the tables, or updates them to this version. The role
// owns what it creates. Processes that migrate at the same time wait for each other.
//
// If the tables are up to date, the role needs no right to change them. If an open transaction keeps the inbox locked,
// Migrate gives up with [store.ErrBusy].
func (s *Store) Migrate(ctx context.Context) error {
	advice := "run holdfast migrate. To create the tables: " + s.sql(grantMigrate)
	err := s.withDB("migrating", advice, func(db *sql.DB) error { return s.migrationSet().Up(ctx, db) })
	if errors.Is(err, store.ErrBusy) {
		return fmt.Errorf("%w; end that transaction, or stop the handlers for a moment, and run holdfast migrate again", err)
	}
	return err
}

// Rollback removes the tables with all their rows. The schema stays.
func (s *Store) Rollback(ctx context.Context) error {
	return s.withDB("removing the tables", s.sql(grantMigrate), func(db *sql.DB) error { return s.migrationSet().Down(ctx, db) })
}

// grantMigrate is the advice in an error if the role may not migrate. s.sql fills in {Schema}, and the reader the rest.
const grantMigrate = "GRANT CREATE ON DATABASE the_database TO the_role, or make the schema {Schema} and GRANT ALL ON SCHEMA {Schema} TO the_role"

// withDB runs fn on the pool, wrapped as the *sql.DB that the migrations need. doing and grants go into the text of an
// error: what failed, and which GRANT statements to suggest.
func (s *Store) withDB(doing, grants string, fn func(*sql.DB) error) error {
	db := stdlib.OpenDBFromPool(s.pool)
	defer db.Close() // the pool stays
	return classify(doing, grants, fn(db))
}

// Check implements [store.Outbox]. It checks the tables, and the grants of a relay, but not those of a producer, a
// consumer or a pruning job. Their own errors say what to grant. For a standby or a read-only database it returns
// [store.ErrFull], which stands for any database that takes no writes.
func (s *Store) Check(ctx context.Context) error {
	err := s.withDB("checking the tables", s.grants("SELECT ON "+s.migrationSet().Versions), func(db *sql.DB) error {
		return s.migrationSet().Verify(ctx, db, schema.Parse(expectedSchema), s.describe)
	})
	if err != nil {
		return err
	}
	return s.checkGrants(ctx)
}

// describeSQL lists the columns and indexes of the tables $3 in schema $1, without the prefix $2, and any row security
// that applies to this role. Each row has a name and a definition, which are compared with a line of expected.txt:
//
//	column inbox.duplicates: integer not null default 0
//
// A third value says whether the object does harm if somebody else has added it: a column that needs a value, a unique
// index, or row security. The relkinds r and p are ordinary and partitioned tables, and an attnum above 0 excludes
// system columns.
const describeSQL = `
WITH ours AS (
	SELECT c.oid, substr(c.relname, length($2) + 1) AS name
	FROM pg_class c WHERE c.relnamespace = to_regnamespace($1) AND c.relkind IN ('r', 'p') AND c.relname = ANY($3::text[])
)
SELECT 'column ' || o.name || '.' || a.attname,
	format_type(a.atttypid, a.atttypmod) || CASE WHEN a.attnotnull THEN ' not null' ELSE '' END ||
	CASE WHEN a.attidentity <> '' THEN ' identity' WHEN a.attgenerated <> '' THEN ' generated'
		ELSE coalesce(' default ' || pg_get_expr(d.adbin, d.adrelid), '') END,
	a.attnotnull AND NOT a.atthasdef AND a.attidentity = ''
FROM ours o JOIN pg_attribute a ON a.attrelid = o.oid AND a.attnum > 0 AND NOT a.attisdropped
LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
UNION ALL
SELECT 'index ' || substr(c.relname, length($2) + 1),
	CASE WHEN i.indisunique THEN 'unique ' ELSE '' END || 'on ' || o.name || ' (' || (
		SELECT string_agg(pg_get_indexdef(i.indexrelid, n, true), ', ' ORDER BY n) FROM generate_series(1, i.indnkeyatts) n) || ')' ||
	coalesce(' where ' || pg_get_expr(i.indpred, i.indrelid), '') || CASE WHEN i.indisvalid THEN '' ELSE ', not valid' END,
	i.indisunique
FROM ours o JOIN pg_index i ON i.indrelid = o.oid JOIN pg_class c ON c.oid = i.indexrelid
UNION ALL
SELECT 'row security of ' || name, 'hides rows from this role', true FROM ours WHERE row_security_active(oid)`

// describe lists the columns, indexes and row security of the store's tables, for comparison with expectedSchema. It
// leaves out harmless additions by others, such as a non-unique index or a column with a default.
func (s *Store) describe(ctx context.Context) ([]schema.Object, error) {
	var tables []string
	for _, name := range []string{"outbox", "relays", "leases", "owners", "inbox", "inbox_work", "marks", "set_aside"} {
		tables = append(tables, s.prefix+name)
	}
	rows, err := s.pool.Query(ctx, describeSQL, s.schema, s.prefix, tables)
	if err != nil {
		return nil, err
	}
	known := make(map[string]bool)
	for _, o := range schema.Parse(expectedSchema) {
		known[o.Name] = true
	}
	var objects []schema.Object
	var o schema.Object // o.Is is its definition
	var harmfulIfAdded bool
	_, err = pgx.ForEachRow(rows, []any{&o.Name, &o.Is, &harmfulIfAdded}, func() error {
		if harmfulIfAdded || known[o.Name] {
			objects = append(objects, o)
		}
		return nil
	})
	return objects, err
}

// checkGrantsSQL returns the GRANT statements that a relay's role still needs, the role's name, whether the server is a
// standby, whether this session only reads, whether it may read pg_settings, and the encodings of client and server.
const checkGrantsSQL = `
SELECT coalesce(array_agg(format('GRANT %s ON %s TO %I', privilege, tab, current_user)), '{}'), current_user,
	pg_is_in_recovery(), current_setting('transaction_read_only') = 'on', has_table_privilege('pg_settings', 'SELECT'),
	current_setting('client_encoding'), current_setting('server_encoding')
FROM (VALUES ('{Outbox}', 'SELECT'), ('{Outbox}', 'UPDATE'), ('{Leases}', 'SELECT'), ('{Leases}', 'UPDATE'),
	('{Relays}', 'SELECT'), ('{Relays}', 'INSERT'), ('{Relays}', 'UPDATE'), ('{Relays}', 'DELETE'),
	('{Owners}', 'SELECT'), ('{Owners}', 'INSERT')) AS needed (tab, privilege)
WHERE NOT has_table_privilege(tab, privilege)`

// readOnlyForAllSQL reports whether read-only mode comes from the server or the database, and not from this role or
// session.
const readOnlyForAllSQL = `
SELECT source NOT IN ('user', 'database user', 'client', 'session') FROM pg_settings WHERE name = 'default_transaction_read_only'`

// checkGrants returns an error if a relay could not work on this connection, because of its encoding, a read-only mode
// or missing grants. If only this role is limited, the error wraps [store.ErrNoRelay], which callers who run no relay,
// such as one that lists rows, may ignore.
func (s *Store) checkGrants(ctx context.Context) error {
	return classify("checking the grants", s.grants("SELECT ON {Outbox}"), s.withConn(ctx, func(c *pgxpool.Conn) error {
		var missing []string
		var user, clientEncoding, serverEncoding string
		var standby, readOnly, seesSettings, readOnlyForAll bool
		err := c.QueryRow(ctx, s.sql(checkGrantsSQL)).Scan(&missing, &user, &standby, &readOnly, &seesSettings, &clientEncoding, &serverEncoding)
		if err == nil && readOnly && seesSettings { // without pg_settings, the mode is taken for this role's own
			err = c.QueryRow(ctx, readOnlyForAllSQL).Scan(&readOnlyForAll)
		}
		switch {
		case err != nil:
			return err
		// Go sends UTF-8, which the server would read as clientEncoding and convert. With SQL_ASCII it converts nothing.
		case serverEncoding == "UTF8" && clientEncoding != serverEncoding && clientEncoding != "SQL_ASCII":
			return fmt.Errorf("%w: client_encoding is %s, which changes text outside ASCII: add client_encoding=UTF8 to the database's URL, "+
				"here and in services in Go", store.ErrConfig, clientEncoding)
		// The next two errors lack ErrNoRelay, so that even a caller who only reads hears of them.
		case standby: // it lags, and does not know the primary's locks
			return fmt.Errorf("%w: this server is a standby: connect to the primary", store.ErrFull)
		case readOnlyForAll: // this stops all producers and relays
			return fmt.Errorf("%w: default_transaction_read_only is on for the whole database; check whether its disk is full", store.ErrFull)
		// The text of ErrNoRelay, "may not do what a relay does", is part of the next two sentences.
		case readOnly:
			return fmt.Errorf("%w: the role %q only reads, so it %w; connect to the primary without default_transaction_read_only",
				store.ErrFull, user, store.ErrNoRelay)
		case len(missing) > 0:
			return fmt.Errorf("%w: the role %q %w; as the tables' owner: %s",
				store.ErrRefused, user, store.ErrNoRelay, strings.Join(missing, "; "))
		}
		return nil
	}))
}
