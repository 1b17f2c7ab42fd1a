package mysql

// A relay publishes the rows of the outbox. It first claims a batch, by changing the rows from pending to publishing.
// It may do so only in lanes that it has leased: a lane is a partition of the outbox, chosen by the ordering key. Rows
// with the same ordering key must be published in the order of seq, so a claim must never take a row whose predecessor
// it could not lock.

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/database/storesql"
	"github.com/holdfast-mq/holdfast/store"
)

// maxClaimRounds limits how often a claim searches a lane. If others have locked all that it has found there, it
// searches again, and leaves those rows out.
const maxClaimRounds = 16

// Claim implements [store.Outbox].
//
// It finds rows with a plain SELECT, and then locks them by their primary key. A search with SKIP LOCKED would break
// the order, because a locking read has no snapshot. It could skip a row that is not committed yet. If that row and the
// next of its key were then committed while the search goes on, it would take the second without the first.
func (s *Store) Claim(ctx context.Context, request store.Claim) (rows []store.Row, err error) {
	if len(request.Leases) == 0 || request.Limit <= 0 {
		return nil, ctx.Err()
	}
	err = s.inTx(ctx, "claiming", func(ctx context.Context, c conn) error {
		cl := &claim{Claim: request, conn: c, polls: &s.polls, locked: map[int][]candidate{}}
		chosen, err := cl.choose(ctx)
		if err != nil || len(chosen) == 0 {
			return err
		}
		rows, err = cl.markPublishing(ctx, chosen)
		return err
	})
	return rows, err
}

// claim is one call of [Store.Claim].
type claim struct {
	store.Claim
	conn   conn
	polls  *pollState          // search tells it of slow searches that found nothing, so that polls pause those lanes
	locked map[int][]candidate // by lane: rows that somebody else has locked or changed
}

// candidate is a row that a claim has found.
type candidate struct {
	seq         int64
	lane        int
	orderingKey string
	size        int // of the payload, once the claim has locked the row
}

// choose returns the rows to take, locked. Each comes after the earlier ones of its key.
func (cl *claim) choose(ctx context.Context) (chosen []candidate, err error) {
	// locking is the end of the query for the leases, right after its WHERE clause.
	locking := "LOCK IN SHARE MODE" // so that no other relay takes the lanes before the commit
	// Each connection keeps its server's start time in @holdfast_started. If that differs from what the relay's last
	// heartbeat saw, there was a restart or a failover, which may have lost commits. Then no lease matches, and nothing
	// is claimed.
	if !cl.Started.IsZero() {
		locking = fmt.Sprintf("AND @holdfast_started = %d %s", cl.Started.UnixMicro(), locking)
	}
	leases, err := lockLeases(ctx, cl.conn, cl.Leases, locking) // those that the relay still holds
	if err != nil {
		return nil, err
	}
	for round := 0; round < maxClaimRounds && len(leases) > 0; round++ {
		found, err := cl.search(ctx, leases)
		if err != nil {
			return nil, err
		}
		free, err := cl.lock(ctx, found)
		if err != nil {
			return nil, err
		}
		chosen = append(chosen, free...)
		// Search again only the lanes in which rows were found, but none was free.
		isFinished := func(l store.Lease) bool { return anyInLane(free, l.Lane) || !anyInLane(found, l.Lane) }
		leases = slices.DeleteFunc(leases, isFinished)
	}
	return chosen, nil
}

func anyInLane(rows []candidate, lane int) bool {
	return slices.ContainsFunc(rows, func(r candidate) bool { return r.lane == lane })
}

func scanSize(row storesql.Row) (r candidate, err error) {
	err = row.Scan(&r.seq, &r.size)
	return r, err
}

// lock locks the rows of found that are still claimable. It returns them, except those that come after a row of their
// key that it could not lock. It adds the rows that it could not lock to cl.locked.
func (cl *claim) lock(ctx context.Context, found []candidate) (free []candidate, err error) {
	if len(found) == 0 {
		return nil, nil
	}
	seqs := make([]int64, len(found))
	for i, r := range found {
		seqs[i] = r.seq
	}
	// The query skips rows that are locked, and those that are no longer pending and due (isOpen).
	acquired, err := queryAll(ctx, cl.conn, scanSize, lockRowsSQL("seq, payload_size", seqs, isOpen))
	if err != nil {
		return nil, err
	}
	sizes := make(map[int64]int, len(acquired))
	for _, r := range acquired {
		sizes[r.seq] = r.size
	}
	for _, r := range found {
		switch size, isAcquired := sizes[r.seq]; {
		case cl.isBehindLocked(r): // it must wait, even if this claim has its lock
		case isAcquired:
			r.size = size
			free = append(free, r)
		default:
			cl.locked[r.lane] = append(cl.locked[r.lane], r)
		}
	}
	return free, nil
}

// isBehindLocked reports whether the claim has failed to lock an earlier row of r's ordering key. It goes through the
// rows in the order of seq, so it need not compare their seqs.
func (cl *claim) isBehindLocked(r candidate) bool {
	hasSameKey := func(earlier candidate) bool { return earlier.orderingKey == r.orderingKey }
	return r.orderingKey != "" && slices.ContainsFunc(cl.locked[r.lane], hasSameKey)
}

// markPublishingSQL claims the rows whose seqs are in a JSON array. %s becomes the token of each row's lease, a number
// that grows whenever the lane changes hands. The other parameters are the relay and the claim's Strict.
//
// If its relay dies, a row with the column leave_unknown fails, instead of being published again. With Strict, such a
// row also gets the column holds, which keeps the later rows of its ordering key waiting in that case.
const markPublishingSQL = `UPDATE ` + rowsBySeq + ` SET state = 'publishing', publishing_since = UTC_TIMESTAMP(6), relay = ?, token = %s,
	holds = IF(leave_unknown, ? AND ordering_key <> '', holds)`

// markPublishing claims the first rows, up to the one that reaches the byte limit.
func (cl *claim) markPublishing(ctx context.Context, chosen []candidate) ([]store.Row, error) {
	var seqs []int64
	size := 0
	for _, r := range chosen {
		if cl.Bytes == 0 || size < cl.Bytes {
			seqs = append(seqs, r.seq)
			size += r.size
		}
	}
	statement := fmt.Sprintf(markPublishingSQL, laneTokenSQL(cl.Leases))
	relay := cl.Leases[0].Relay // all leases are of the same relay
	err := cl.conn.exec(ctx, statement, jsonOf(seqs), relay, cl.Strict)
	if err != nil {
		return nil, err
	}
	const withPayload = true
	rows, err := readRows(ctx, cl.conn, seqs, withPayload)
	sortBySeq(rows)
	for i := range rows {
		rows[i].More = len(cl.locked[rows[i].Lane]) > 0 // the relay should claim there again
	}
	return rows, err
}
