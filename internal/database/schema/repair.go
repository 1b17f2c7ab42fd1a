package schema

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/pressly/goose/v3"
)

// Repair says that the migration Of breaks running programs, and the later migration By makes them work again. [Set.Up]
// commits both together. On PostgreSQL, By must be able to run twice.
type Repair struct{ Of, By int64 }

// upWithRepair migrates through s.Repair.Of, unless that is done. If another process is faster, that
// migration fails as a whole, and the caller tries again.
func (s Set) upWithRepair(ctx context.Context, db *sql.DB, p *goose.Provider) error {
	if s.Repair.Of == 0 {
		return nil
	}
	// Tables that do not exist yet have no programs to break.
	if version, err := s.version(ctx, db); err != nil || version <= 0 || version >= s.Repair.Of {
		return err
	}
	if _, err := p.UpTo(ctx, s.Repair.Of-1); err != nil {
		return err
	}
	script, err := s.repairSQL()
	if err != nil {
		return err
	}
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback() //nolint:errcheck // after a commit there is nothing to roll back
	if _, err := tx.ExecContext(ctx, script); err != nil {
		return fmt.Errorf("migrations %d to %d: %w", s.Repair.Of, s.Repair.By, err)
	}
	return tx.Commit()
}

// repairSQL has all migrations from Of to By on SQLite. On PostgreSQL, those in between lock other tables, and could
// deadlock with a service. So they wait for their turn, and By runs early without being recorded.
func (s Set) repairSQL() (string, error) {
	var out strings.Builder
	if s.Dialect == Postgres {
		fmt.Fprintf(&out, "SELECT pg_advisory_xact_lock(%d);\n", lockKey(s.Versions))
	}
	err := s.eachUp(s.Repair.Of, s.Repair.By, func(version int64, up string) {
		switch {
		case version == s.Repair.Of, s.Dialect == SQLite:
			fmt.Fprintln(&out, up)
			s.scriptVersion(&out, version)
		case version == s.Repair.By:
			fmt.Fprintln(&out, up)
		}
	})
	return out.String(), err
}
