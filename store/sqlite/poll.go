package sqlite

import (
	"context"

	"github.com/holdfast-mq/holdfast/internal/database/storesql"
	"github.com/holdfast-mq/holdfast/store"
)

const (
	// needsMaintenanceSQL asks whether any row is orphaned or has become due: a poll writes nothing otherwise. ?1 are
	// lanes.
	needsMaintenanceSQL = `
SELECT EXISTS (SELECT 1 FROM {outbox} WHERE due_at IS NOT NULL AND due_at <= {now} AND lane IN (SELECT value FROM json_each(?1)))
	OR EXISTS (SELECT 1 FROM {outbox} o WHERE ` + isOrphaned + `)`

	// isOrphaned rows have a token that is older than that of their lane: they have no owner.
	isOrphaned = `o.state = 'publishing' AND o.lane IN (SELECT value FROM json_each(?1)) AND o.token < (SELECT token FROM {leases} l WHERE l.lane = o.lane)`

	orphansSQL = `
UPDATE {outbox} SET state = CASE WHEN leave THEN 'failed' ELSE 'pending' END, unknowns = unknowns + 1, class = 'unknown', error_at = {now},
	error = 'its relay ended before it could record an outcome' || CASE WHEN leave THEN ?2 ELSE '' END
WHERE seq IN (SELECT o.seq FROM {outbox} o WHERE ` + isOrphaned + `) RETURNING ` + rowColumns + `, NULL`

	// dueSQL needs the lease: another holder of the lane would not lower its floors. Its limit lets others write.
	dueSQL = `UPDATE {outbox} SET due_at = NULL WHERE seq IN (SELECT seq FROM {outbox}
	WHERE due_at IS NOT NULL AND due_at <= {now} AND lane IN (SELECT lane FROM {leases} WHERE relay = ?1) ORDER BY lane, due_at, seq LIMIT 5000)
RETURNING destination, lane, refusals > 0, seq`

	// placesSQL steps from the first row of one partition to that of the next, however many rows each has. In
	// the index, the refused rows of a lane follow its others. With one comparison of all three columns,
	// SQLite would search by the destination alone, and read its rows again for each lane.
	placesSQL = `
WITH RECURSIVE place (seq) AS (
	SELECT * FROM (SELECT seq FROM {outbox} WHERE ` + isOpen + ` ORDER BY destination, lane, refusals, seq LIMIT 1)
	UNION ALL
	SELECT coalesce(
		CASE o.refusals WHEN 0 THEN (SELECT seq FROM {outbox} WHERE ` + isOpen + `
			AND destination = o.destination AND lane = o.lane AND refusals > 0 ORDER BY refusals, seq LIMIT 1) END,
		(SELECT seq FROM {outbox} WHERE ` + isOpen + ` AND destination = o.destination AND lane > o.lane ORDER BY lane, refusals, seq LIMIT 1),
		(SELECT seq FROM {outbox} WHERE ` + isOpen + ` AND destination > o.destination ORDER BY destination, lane, refusals, seq LIMIT 1))
	FROM place p JOIN {outbox} o ON o.seq = p.seq
)
SELECT o.destination, o.lane, o.refusals > 0 FROM place p JOIN {outbox} o ON o.seq = p.seq WHERE o.lane IN (SELECT value FROM json_each(?1))`
)

// Look implements [store.Outbox].
func (s *Store) Look(ctx context.Context, relay string, held []store.Lease) (found store.Found, err error) {
	lanes := make([]int, len(held))
	for i, l := range held {
		lanes[i] = l.Lane
	}
	const doing = "looking for work"
	left := 0
	err = s.read(ctx, doing, func(tx Execer) (err error) {
		left, err = queryOne(ctx, tx, "what is left", scanInt, s.sql(needsMaintenanceSQL), jsonOf(lanes))
		if err == nil && left == 0 {
			found.Places, err = queryAll(ctx, tx, doing, storesql.ScanPlace, s.sql(placesSQL), jsonOf(lanes))
		}
		return err
	})
	if err != nil || left == 0 {
		return found, err
	}
	err = s.write(ctx, doing, func(tx Execer) (err error) {
		if found.Orphans, err = queryAll(ctx, tx, doing, scanRow, s.sql(orphansSQL), jsonOf(lanes), store.Doubt); err != nil {
			return err
		}
		if _, err = queryAll(ctx, tx, doing, s.floors.lower, s.sql(dueSQL), relay); err != nil {
			return err
		}
		found.Places, err = queryAll(ctx, tx, doing, storesql.ScanPlace, s.sql(placesSQL), jsonOf(lanes))
		return err
	})
	if err != nil {
		return store.Found{}, err
	}
	return found, nil
}
