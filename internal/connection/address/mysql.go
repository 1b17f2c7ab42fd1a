package address

import "regexp"

var mysqlScheme = regexp.MustCompile(`^(?i:(jdbc:|pdo[-_])?(mysql(2|i|gis|-connector)?|mariadb|trilogy)(\+\w+)?):(//|$)`)

// IsMySQL reports whether raw is a URL of MySQL or MariaDB, or only the scheme of one.
func IsMySQL(raw string) bool { return mysqlScheme.MatchString(raw) }

// MySQL replaces the names that Rails, Doctrine, SQLAlchemy, Django and JDBC have for MySQL's scheme. It returns any other
// URL unchanged.
func MySQL(raw string) string { return mysqlScheme.ReplaceAllString(raw, "mysql://") }

// Database applies [Postgres] and [MySQL].
func Database(raw string) string { return MySQL(Postgres(raw)) }
