package address

import "regexp"

var postgresScheme = regexp.MustCompile(`^(?i:postgres(ql)?(\+\w+)?|(pdo[-_])?pgsql|postgis)://`)

// Postgres replaces the names that Doctrine, SQLAlchemy and Django have for PostgreSQL's scheme. It returns any other URL
// unchanged.
func Postgres(raw string) string { return postgresScheme.ReplaceAllString(raw, "postgres://") }
