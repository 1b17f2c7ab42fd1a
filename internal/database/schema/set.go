package schema

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"

	"github.com/pressly/goose/v3"
	"github.com/pressly/goose/v3/database"
)

// Dialect is the kind of database.
type Dialect string

// The dialects.
const (
	Postgres Dialect = "postgres"
	SQLite   Dialect = "sqlite3"

	// MySQL cannot roll a migration back, so its store does not use goose, the library that applies migrations for the
	// others. It runs the statements of [Set.Migrations] itself, and checks the result with [Set.Verify].
	MySQL Dialect = "mysql"
)

// Set is the migrations of one store, under one schema or prefix.
//
// Its methods take an open database and do not close it. They may be called concurrently, and by several
// processes: each migration is applied once.
type Set struct {
	Dialect Dialect

	// Files has the migrations in its root, named 00001_outbox.sql and so on. Each is a text template that
	// starts with the line "-- +goose Up" and has a line "-- +goose Down" between its up and down statements.
	Files fs.FS

	// Values are the template variables: {{.Schema}} for "Schema". A missing one is an error. They are not
	// escaped, so the store must validate them.
	Values map[string]string

	// Versions is the name of the version table, in which goose records the applied migrations. On PostgreSQL it
	// includes the schema.
	Versions string

	// Former is optional: the name that older releases of Holdfast gave the version table, which is then renamed.
	Former Former

	// Schema is created if it is missing. PostgreSQL only; empty for none.
	Schema string
}

// Up applies all pending migrations.
func (s Set) Up(ctx context.Context, db *sql.DB) error {
	const createSchema = true
	if err := s.prepareSchema(ctx, db, createSchema); err != nil {
		return err
	}
	return s.migrate(ctx, db, func(p *goose.Provider) error {
		_, err := p.Up(ctx)
		return err
	})
}

// Down undoes all migrations and removes the version table. All rows are lost. A schema stays, since it
// may hold other objects.
func (s Set) Down(ctx context.Context, db *sql.DB) error {
	const createSchema = false // the call is still needed, to rename a former version table
	if err := s.prepareSchema(ctx, db, createSchema); err != nil {
		return err
	}
	version, err := s.version(ctx, db)
	if err != nil || version == noVersionTable {
		return err
	}
	err = s.migrate(ctx, db, func(p *goose.Provider) error {
		_, err := p.DownTo(ctx, 0)
		return err
	})
	if err != nil {
		return err
	}
	_, err = db.ExecContext(ctx, s.dropVersionsSQL())
	return err
}

// maxMigrationAttempts limits the retries after losing a race with another process. Without a lock to wait for, as on
// SQLite, the loser's transaction fails as a whole, and it tries again. It can lose once for each migration, so the
// limit should exceed their number.
const maxMigrationAttempts = 20

// migrate calls run. If run fails while the version has changed, another process may have won a race, so it tries
// again.
func (s Set) migrate(ctx context.Context, db *sql.DB, run func(*goose.Provider) error) error {
	var err error
	for range maxMigrationAttempts {
		var before int64
		if before, err = s.version(ctx, db); err != nil {
			return err
		}
		if err = s.migrateOnce(db, run); err == nil {
			return nil
		}
		if after, versionErr := s.version(ctx, db); versionErr != nil || after == before {
			return err // there is no sign of a race, so the failure stands
		}
	}
	return err
}

func (s Set) migrateOnce(db *sql.DB, run func(*goose.Provider) error) error {
	provider, err := s.provider(db)
	if err != nil {
		return err
	}
	return run(provider)
}

// provider returns a goose runner for the migrations, with their templates filled in.
func (s Set) provider(db *sql.DB) (*goose.Provider, error) {
	options := []goose.ProviderOption{
		goose.WithTableName(s.Versions),
		goose.WithDisableGlobalRegistry(true), // the user's own migrations are not ours to run
		goose.WithLogger(goose.NopLogger()),
	}
	if s.Dialect == Postgres {
		options = append(options, goose.WithSessionLocker(advisoryLocker{lockKey(s.Versions)}))
	}
	return goose.NewProvider(database.Dialect(s.Dialect), db, templateFS{s.Files, s.Values}, options...)
}

// noVersionTable is the version of a database that has no version table.
const noVersionTable int64 = -1

// version returns the newest applied migration: 0 if there is none, and noVersionTable if even the table is missing.
// Unlike goose's own function it writes nothing, because a check of the tables must work without the right to create
// any.
func (s Set) version(ctx context.Context, db *sql.DB) (int64, error) {
	exists, err := s.hasVersionTable(ctx, db)
	if err != nil || !exists {
		return noVersionTable, err
	}
	var version sql.NullInt64
	err = db.QueryRowContext(ctx, "SELECT max(version_id) FROM "+s.Versions).Scan(&version)
	if err != nil {
		return 0, err
	}
	return version.Int64, nil
}

func (s Set) hasVersionTable(ctx context.Context, db *sql.DB) (exists bool, err error) {
	query := map[Dialect]string{
		Postgres: "SELECT to_regclass($1) IS NOT NULL",
		SQLite:   "SELECT count(*) > 0 FROM sqlite_master WHERE type = 'table' AND name = $1",
		MySQL:    "SELECT count(*) > 0 FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = ?",
	}[s.Dialect]
	err = db.QueryRowContext(ctx, query, s.Versions).Scan(&exists)
	return exists, err
}

// latestVersion returns the version of the newest migration file.
func (s Set) latestVersion() (int64, error) {
	names, err := s.fileNames()
	if err != nil {
		return 0, err
	}
	return goose.NumericComponent(names[len(names)-1])
}

// fileNames returns the migrations' files, the oldest first.
func (s Set) fileNames() ([]string, error) {
	names, err := fs.Glob(s.Files, "*.sql") // sorted by name, which begins with the zero-padded version
	if err == nil && len(names) == 0 {
		err = errors.New("schema: no migrations")
	}
	if err != nil {
		return nil, fmt.Errorf("schema: reading the migrations: %w", err)
	}
	return names, nil
}
