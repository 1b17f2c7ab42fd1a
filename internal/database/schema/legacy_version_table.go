package schema

// goose lists the applied migrations in a version table. On PostgreSQL, older releases gave that table a name that
// other migration tools use too. This file renames it to [Set].Versions.

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
)

// Former describes the version table under the name that older releases gave it. PostgreSQL only.
type Former struct {
	// Table is the former name, with its schema. A table of that name may belong to another tool. It is taken for
	// Holdfast's only if it has goose's column version_id, and another table of the store, named by Beside, exists.
	Table, Beside string

	// Until is the last version that those releases know.
	Until int64
}

// needsRename returns an SQL condition that is true if the version table exists only under its former name.
func (s Set) needsRename() string {
	return fmt.Sprintf(`to_regclass('%s') IS NULL AND to_regclass('%s') IS NOT NULL AND EXISTS (
        SELECT FROM pg_attribute WHERE attrelid = to_regclass('%s') AND attname = 'version_id' AND NOT attisdropped)`,
		s.Versions, s.Former.Beside, s.Former.Table)
}

// renameSQL returns a statement that renames the version table if needed.
func (s Set) renameSQL() string {
	return fmt.Sprintf(`
-- Rename the version table, if it has its former name.
DO $rename$ BEGIN
    IF %s THEN
        ALTER TABLE %s RENAME TO %s;
    END IF;
END $rename$;
`, s.needsRename(), s.Former.Table, s.Versions[strings.LastIndex(s.Versions, ".")+1:])
}

// dropVersionsSQL removes the version table, with the empty parent under the former name that releases up to 0.0.10
// gave it when they renamed it.
func (s Set) dropVersionsSQL() string {
	drop := "DROP TABLE IF EXISTS " + s.Versions + ";\n"
	if s.Former.Table == "" {
		return drop
	}
	return fmt.Sprintf(`DO $$ BEGIN
    IF EXISTS (SELECT FROM pg_inherits WHERE inhrelid = to_regclass('%[1]s') AND inhparent = to_regclass('%[2]s')) THEN
        DROP TABLE %[1]s, %[2]s;
    END IF;
END $$;
`, s.Versions, s.Former.Table) + drop
}

// absentError returns the error for a database that has no version in s.Versions. If the version table still has its
// former name, the tables are too old. Otherwise they are absent.
func (s Set) absentError(ctx context.Context, db *sql.DB, needed int64) error {
	var former bool
	if s.Former.Table != "" {
		if err := db.QueryRowContext(ctx, "SELECT "+s.needsRename()).Scan(&former); err != nil {
			return err
		}
	}
	if !former {
		return fmt.Errorf("%w (%s says so): make them with holdfast migrate, "+
			"or check that the schema and prefix are the right ones", ErrAbsent, s.Versions)
	}
	s.Versions = s.Former.Table // s is a copy
	version, err := s.version(ctx, db)
	if err != nil {
		return err
	}
	return s.tooOldError(version, needed)
}
