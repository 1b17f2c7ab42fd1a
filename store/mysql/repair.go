package mysql

// Tables can be at the right version and still be unusable. A dump without --routines leaves out the stored procedures.
// A tool that empties all tables removes the rows of leases, one for each lane (a partition of the outbox), and no
// relay can publish a lane without its row. Check detects both, and Migrate repairs them.

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/database/storesql"
	"github.com/holdfast-mq/holdfast/store"
)

var errMissingLanes = fmt.Errorf("%w: the table of leases lacks rows, so messages stay unpublished: run holdfast migrate", store.ErrSchema)

// restoreLanesSQL inserts the missing leases. Each starts at the highest token of any row that is being published. So
// the next relay gets a higher token, and recognizes those rows as left by an earlier one.
const restoreLanesSQL = `INSERT IGNORE INTO {leases} (lane, token)
WITH RECURSIVE lanes (lane) AS (SELECT 0 UNION ALL SELECT lane + 1 FROM lanes WHERE lane + 1 < %d)
SELECT lane, (SELECT COALESCE(MAX(token), 0) FROM {outbox} WHERE state = 'publishing') FROM lanes`

// repairs returns the statements that bring back missing procedures and leases, for tables at that version.
func (s *Store) repairs(ctx context.Context, c conn, version int64) ([]string, error) {
	statements, err := s.missingProcedures(ctx, c, version)
	if err != nil {
		return nil, err
	}
	lacking, err := lacksLanes(ctx, c)
	if lacking {
		statements = append(statements, c.sql(fmt.Sprintf(restoreLanesSQL, store.Lanes)))
	}
	return statements, err
}

func (s *Store) checkNeedsNoRepair(ctx context.Context, c conn) error {
	missing, err := s.missingProcedures(ctx, c, math.MaxInt64)
	if err != nil {
		return err
	}
	if len(missing) > 0 {
		name := createProcedure.FindStringSubmatch(missing[0])[1]
		return fmt.Errorf("%w: the procedure %s is missing, as after a dump without --routines: run holdfast migrate", store.ErrSchema, name)
	}
	lacking, err := lacksLanes(ctx, c)
	if lacking {
		return errMissingLanes
	}
	return err
}

// lacksLanes reports whether some lanes have no lease. It ignores a missing grant or table, which other checks report.
func lacksLanes(ctx context.Context, c conn) (bool, error) {
	lanes, err := storesql.ScanValue[int](c.queryRow(ctx, `SELECT COUNT(*) FROM {leases}`))
	if isDenied(err) || serverError(err).Number == codeNoTable {
		return false, nil
	}
	return err == nil && lanes < store.Lanes, err
}

// missingProcedures returns the CREATE statements of the procedures that do not exist, of the migrations up to version.
func (s *Store) missingProcedures(ctx context.Context, c conn, version int64) (missing []string, err error) {
	statements, err := s.upStatements(0, version)
	for _, statement := range statements {
		match := createProcedure.FindStringSubmatch(statement)
		if match == nil {
			continue
		}
		// The call lacks its arguments, so it always fails. Unlike information_schema, it tells "denied" from "missing".
		switch err := c.exec(ctx, "CALL "+match[1]+"()"); serverError(err).Number {
		case 0: // not an error of the server, but for example of the connection
			return nil, err
		case codeDoesNotExist:
			// A later migration may have replaced the procedure. The earlier version would then keep that one out.
			missing = slices.DeleteFunc(missing, func(earlier string) bool { return createProcedure.FindStringSubmatch(earlier)[1] == match[1] })
			missing = append(missing, statement)
		}
	}
	return missing, err
}
