package schema

// This file prints the migrations as plain SQL, for users who apply them with a tool of their own. Holdfast itself
// applies them with the library goose, which records each applied version in a table (named by Set.Versions). The
// scripts keep that table as goose would.

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pressly/goose/v3"
	"github.com/pressly/goose/v3/database"
)

// Script returns the SQL that applies all migrations, or with down the SQL that reverts them all, for the user's own
// migration tool. It records the versions, so that [Set.Verify] accepts the result, and begins no transaction of its
// own.
func (s Set) Script(down bool) (string, error) {
	names, err := s.fileNames()
	if err != nil {
		return "", err
	}
	var out strings.Builder
	if down {
		err = s.scriptDown(&out, names)
	} else {
		err = s.scriptUp(&out)
	}
	return out.String(), err
}

// scriptUp writes the SQL that creates goose's version table, and applies and records the migrations.
func (s Set) scriptUp(out *strings.Builder) error {
	if s.Schema != "" {
		fmt.Fprintf(out, "CREATE SCHEMA IF NOT EXISTS %s;\n\n", s.Schema)
	}
	table, err := s.versionTableSQL()
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "%s;\n", table)
	s.scriptVersion(out, 0) // goose begins its table with a row for version 0
	migrations, err := s.Migrations()
	for _, m := range migrations {
		fmt.Fprintf(out, "\n%s\n", m.Up)
		s.scriptVersion(out, m.Version)
		// Releases up to this version had another name for the version table. A user who has applied the script of such a
		// release needs the rename before the later migrations. For anybody else the statement does nothing.
		if m.Version == s.Former.Until {
			out.WriteString(s.renameSQL())
		}
	}
	return err
}

// Migration is the SQL of one version.
type Migration struct {
	Version  int64
	Up, Down string
}

// Migrations returns all migrations, the oldest first.
func (s Set) Migrations() ([]Migration, error) {
	names, err := s.fileNames()
	if err != nil {
		return nil, err
	}
	migrations := make([]Migration, len(names))
	for i, name := range names {
		m := &migrations[i]
		m.Up, m.Down, err = s.splitMigration(name)
		if err != nil {
			return nil, err
		}
		m.Version, err = goose.NumericComponent(name) // 1 for 00001_outbox.sql
		if err != nil {
			return nil, err
		}
	}
	return migrations, nil
}

// scriptVersion writes the statement that records a version as applied.
func (s Set) scriptVersion(out *strings.Builder, version int64) {
	fmt.Fprintf(out, "INSERT INTO %s (version_id, is_applied) VALUES (%d, true);\n", s.Versions, version)
}

// scriptDown writes the SQL that reverts the migrations in the named files, the newest first. It then drops the whole
// version table, so it need not record each step.
func (s Set) scriptDown(out *strings.Builder, names []string) error {
	for _, name := range slices.Backward(names) {
		_, down, err := s.splitMigration(name)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "%s\n\n", down)
	}
	out.WriteString(s.dropVersionsSQL())
	return nil
}

// splitMigration returns one migration's two halves, without goose's own comments.
func (s Set) splitMigration(name string) (up, down string, err error) {
	text, err := templateFS{s.Files, s.Values}.render(name) // the files are templates: this fills in {{.Schema}} and so on
	if err != nil {
		return "", "", err
	}
	up, down, found := strings.Cut(string(text), "-- +goose Down\n")
	if !found {
		return "", "", fmt.Errorf("schema: %s has no down migration", name)
	}
	return stripGooseComments(up), stripGooseComments(down), nil
}

func stripGooseComments(sql string) string {
	lines := slices.DeleteFunc(strings.Split(sql, "\n"), func(l string) bool {
		return strings.HasPrefix(l, "-- +goose")
	})
	return strings.TrimSpace(strings.Join(lines, "\n"))
}

// versionTableSQL returns the statement with which goose makes its version table. It gets that by letting goose run it
// on a fake connection.
func (s Set) versionTableSQL() (string, error) {
	store, err := database.NewStore(database.Dialect(s.Dialect), s.Versions)
	if err != nil {
		return "", err
	}
	var r statementRecorder
	err = store.CreateVersionTable(context.Background(), &r)
	return strings.ReplaceAll(r.statement, "\n\t", "\n"), err // without the indentation that it has in goose's source
}

// statementRecorder is a connection that records a statement instead of running it.
type statementRecorder struct {
	database.DBTxConn // nil: it only completes the interface, since CreateVersionTable calls nothing but ExecContext
	statement         string
}

func (r *statementRecorder) ExecContext(_ context.Context, statement string, args ...any) (sql.Result, error) {
	if len(args) > 0 {
		return nil, errors.New("schema: a statement with arguments cannot be printed")
	}
	r.statement = statement
	return nil, nil
}
