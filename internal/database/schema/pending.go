package schema

// goose commits each migration by itself. This file is for a store that applies its migrations in one transaction of
// its own instead, together with other work.

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
)

// CreateSchema creates [Set].Schema, if it is missing.
func (s Set) CreateSchema(ctx context.Context, db *sql.DB) error {
	const create = true
	return s.prepareSchema(ctx, db, create)
}

// PendingScript returns the SQL that applies and records the migrations which the database of tx lacks, or "". The
// caller must keep others from migrating until it has run that SQL and committed.
func (s Set) PendingScript(tx sqldb.Tx) (string, error) {
	// On PostgreSQL, to_regclass may answer from a cache that is older than the caller's wait for its lock.
	countTables := map[Dialect]string{
		Postgres: "SELECT count(*) FROM pg_tables WHERE schemaname || '.' || tablename = $1",
		SQLite:   "SELECT count(*) FROM sqlite_master WHERE type = 'table' AND name = $1",
	}[s.Dialect]
	var versionTables, applied int64
	tx.Each(countTables, []any{s.Versions}, []any{&versionTables}, func() {})
	var out strings.Builder
	if versionTables > 0 {
		tx.Each("SELECT coalesce(max(version_id), 0) FROM "+s.Versions, nil, []any{&applied}, func() {})
	} else {
		create, err := s.versionTableSQL()
		if err != nil {
			return "", err
		}
		fmt.Fprintf(&out, "%s;\n", create)
		s.scriptVersion(&out, 0)
	}
	migrations, err := s.Migrations()
	for _, m := range migrations {
		if m.Version > applied {
			fmt.Fprintln(&out, m.Up)
			s.scriptVersion(&out, m.Version)
		}
	}
	return out.String(), err
}
