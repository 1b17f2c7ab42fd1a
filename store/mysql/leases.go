package mysql

// Relays are the workers that publish the outbox. They share its lanes, which are fixed partitions of the rows. The
// table leases has a row for each lane, with the relay that holds it, and a token that grows each time the lane is
// taken. The table relays has each relay's heartbeat, by which the others notice that it has died.

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/storesql"
	"github.com/holdfast-mq/holdfast/store"
)

// beatSQL records a heartbeat. beat counts them, lease is how long the relay keeps its lanes without one, in
// microseconds, and closed lists the destinations to which it cannot publish now.
const beatSQL = `
INSERT INTO {relays} (id, broker_kind, virtual_host, name, beat, lease, closed, seen_at) VALUES (?, ?, ?, ?, 1, ?, ?, UTC_TIMESTAMP(6))
ON DUPLICATE KEY UPDATE beat = beat + 1, name = ?, lease = ?, closed = ?, seen_at = UTC_TIMESTAMP(6)`

// leasesByLane joins the leases to a JSON array of lanes. Unlike "lane IN (...)", it cannot scan the table, and so
// locks no other row.
const leasesByLane = `JSON_TABLE(?, '$[*]' COLUMNS (given SMALLINT PATH '$')) j STRAIGHT_JOIN {leases} l FORCE INDEX (PRIMARY) ON l.lane = j.given`

// Beat implements [store.Outbox]. It records a heartbeat, and returns all relays and leases. It fails if a lane has
// lost its row, because nobody could publish that lane.
func (s *Store) Beat(ctx context.Context, self store.Relay) (standing store.Standing, err error) {
	values := []any{store.Text(self.Name), self.Lease.Microseconds(), store.ClosedText(self.Closed)}
	err = s.run(ctx, "beating", func(ctx context.Context, c conn) (err error) {
		// The values go in twice: for the INSERT, and for the UPDATE.
		if err := c.exec(ctx, beatSQL, slices.Concat([]any{self.ID, self.Broker.Kind, self.Broker.VirtualHost}, values, values)...); err != nil {
			return err
		}
		standing, err = readStanding(ctx, c)
		if err == nil && len(standing.Leases) < store.Lanes {
			return errMissingLanes
		}
		return err
	})
	return standing, err
}

// Standing implements [store.Outbox].
func (s *Store) Standing(ctx context.Context) (standing store.Standing, err error) {
	err = s.run(ctx, "reading the relays", func(ctx context.Context, c conn) (err error) {
		standing, err = readStanding(ctx, c)
		return err
	})
	return standing, err
}

// readStanding returns all owners, leases and relays, and the server's start time, by which a relay notices a restart or a
// failover. Each connection gets that time in the variable @holdfast_started when it is made. The relays are read last,
// so that the result has every relay that holds one of the leases.
func readStanding(ctx context.Context, c conn) (standing store.Standing, err error) {
	started, err := storesql.ScanValue[int64](c.queryRow(ctx, `SELECT @holdfast_started`))
	if err != nil {
		return standing, err
	}
	standing.Started = time.UnixMicro(started).UTC()
	owners, err := queryAll(ctx, c, storesql.ScanOwner, ownersSQL)
	if err != nil {
		return standing, err
	}
	standing.Owners = storesql.ByDestination(owners)
	standing.Leases, err = queryAll(ctx, c, storesql.ScanLease, `SELECT lane, relay, token FROM {leases} ORDER BY lane`)
	if err != nil {
		return standing, err
	}
	standing.Relays, err = queryAll(ctx, c, storesql.ScanRelay, `SELECT id, name, beat, lease, closed, seen_at, broker_kind, virtual_host FROM {relays} ORDER BY id`)
	return standing, err
}

// lanesOf returns the lanes as a JSON array, for leasesByLane.
func lanesOf(leases []store.Lease) string {
	lanes := make([]int, len(leases))
	for i, l := range leases {
		lanes[i] = l.Lane
	}
	return jsonOf(lanes)
}

// lockLeases locks the rows of these leases, and returns those whose relay and token have not changed. locking is the
// end of the query, such as "FOR UPDATE".
func lockLeases(ctx context.Context, c conn, leases []store.Lease, locking string) ([]store.Lease, error) {
	current, err := queryAll(ctx, c, storesql.ScanLease, `SELECT lane, relay, token FROM {leases} FORCE INDEX (PRIMARY) WHERE `+hasLane(leases)+` `+locking)
	return slices.DeleteFunc(current, func(l store.Lease) bool { return !slices.Contains(leases, l) }), err
}

// Take implements [store.Outbox]. It takes the leases that are still as the relay has seen them. It waits for no lock,
// because a frozen relay may hold one.
func (s *Store) Take(ctx context.Context, relay string, seen []store.Lease) (taken []store.Lease, err error) {
	err = s.inTx(ctx, "taking leases", func(ctx context.Context, c conn) (err error) {
		taken, err = lockLeases(ctx, c, seen, "FOR UPDATE SKIP LOCKED")
		if err != nil {
			return err
		}
		return c.exec(ctx, `UPDATE `+leasesByLane+` SET relay = ?, token = token + 1`, lanesOf(taken), relay)
	})
	// The next poll must look for rows that the last holder has left half published. This comes before the test of err,
	// because a commit that reports an error may have succeeded.
	s.polls.forgetLanes(taken)
	if err != nil {
		return nil, err
	}
	for i := range taken { // they were read before the UPDATE
		taken[i].Relay = relay
		taken[i].Token++
	}
	return taken, nil
}

// Yield implements [store.Outbox]. It gives up leases. gone means that the relay is stopping, so its row is removed
// too.
func (s *Store) Yield(ctx context.Context, relay string, held []store.Lease, gone bool) error {
	held = slices.Clone(held)
	for i := range held {
		held[i].Relay = relay // so that lockLeases matches no lease of another relay
	}
	return s.inTx(ctx, "giving up leases", func(ctx context.Context, c conn) error {
		mine, err := lockLeases(ctx, c, held, "FOR UPDATE")
		if err != nil {
			return err
		}
		err = c.exec(ctx, `UPDATE `+leasesByLane+` SET relay = ''`, lanesOf(mine))
		if err != nil || !gone {
			return err
		}
		return c.exec(ctx, `DELETE FROM {relays} WHERE id = ?`, relay)
	})
}

// Forget implements [store.Outbox]. It removes those of the relays that hold no lease.
func (s *Store) Forget(ctx context.Context, relays []string) error {
	return s.run(ctx, "forgetting relays", func(ctx context.Context, c conn) error {
		// As a subquery of the DELETE, this would lock the leases.
		holders, err := queryAll(ctx, c, storesql.ScanValue[string], `SELECT DISTINCT relay FROM {leases}`)
		if err != nil {
			return err
		}
		idle := slices.DeleteFunc(slices.Clone(relays), func(id string) bool { return slices.Contains(holders, id) })
		return c.exec(ctx, `DELETE FROM {relays} WHERE `+inList("id", idle, bytesLiteral))
	})
}
