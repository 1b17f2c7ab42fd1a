package postgres

// Relays are the workers that publish the outbox. They share its lanes, which are fixed partitions of the rows. The
// table Leases has a row for each lane, with the relay that holds it, and a token that grows each time the lane is
// taken. The table Relays has each relay's heartbeat, by which the others notice that it has died.

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/holdfast-mq/holdfast/internal/database/storesql"
	"github.com/holdfast-mq/holdfast/store"
)

// The privileges that an error suggests if the role is refused.
const (
	grantRelays = "SELECT, INSERT, UPDATE, DELETE ON {Relays}"
	grantLeases = "SELECT, UPDATE ON {Leases}"
	grantOwners = "SELECT, INSERT ON {Owners}"

	grantStanding = "SELECT ON {Relays}; GRANT SELECT ON {Leases}; GRANT SELECT ON {Owners}"
)

const (
	beatSQL = `
INSERT INTO {Relays} AS r (id, name, beat, lease, closed, seen_at, broker_kind, virtual_host) VALUES ($1, $2, 1, $3, $4, clock_timestamp(), $5, $6)
ON CONFLICT (id) DO UPDATE SET name = $2, beat = r.beat + 1, lease = $3, closed = $4, seen_at = clock_timestamp()`

	relaysSQL = `SELECT id, name, beat, lease, closed, seen_at, broker_kind, virtual_host FROM {Relays} ORDER BY id`
	leasesSQL = `SELECT lane, relay, token FROM {Leases} ORDER BY lane`
)

// Beat implements [store.Outbox]. It records a heartbeat, and returns all relays and leases.
func (s *Store) Beat(ctx context.Context, self store.Relay) (store.Standing, error) {
	var standing store.Standing
	err := s.runBatch(ctx, "beating", grantRelays+"; GRANT "+grantLeases+"; GRANT "+grantOwners, func(b *pgx.Batch) {
		b.Queue(s.sql(beatSQL), self.ID, store.Text(self.Name), self.Lease.Microseconds(), store.ClosedText(self.Closed),
			self.Broker.Kind, self.Broker.VirtualHost)
		s.queueStanding(b, &standing)
	})
	return standing, err
}

// Standing implements [store.Outbox].
func (s *Store) Standing(ctx context.Context) (store.Standing, error) {
	var standing store.Standing
	err := s.runBatch(ctx, "reading the relays", grantStanding, func(b *pgx.Batch) { s.queueStanding(b, &standing) })
	return standing, err
}

// queueStanding adds the queries that fill standing: the server's start time, and all relays, leases and owners.
func (s *Store) queueStanding(b *pgx.Batch, standing *store.Standing) {
	b.Queue(`SELECT pg_postmaster_start_time()`).QueryRow(func(row pgx.Row) error { return row.Scan(&standing.Started) })
	b.Queue(s.sql(relaysSQL)).Query(collectInto(&standing.Relays, storesql.ScanRelay))
	b.Queue(s.sql(leasesSQL)).Query(collectInto(&standing.Leases, storesql.ScanLease))
	b.Queue(s.sql(ownersSQL)).Query(func(rows pgx.Rows) error {
		var owners []storesql.Owner
		err := collectInto(&owners, storesql.ScanOwner)(rows)
		standing.Owners = storesql.ByDestination(owners)
		return err
	})
}

// takeSQL gives relay $1 those leases that are still as it has seen them. It waits for no lock: a frozen relay may hold
// one, and the wait would stop the taker's own lanes, too.
const takeSQL = `
WITH seen AS (
	SELECT * FROM unnest($2::smallint[], $3::text[], $4::bigint[]) AS s (lane, relay, token)
), mine AS MATERIALIZED (
	SELECT l.lane FROM {Leases} l JOIN seen s ON l.lane = s.lane AND l.relay = s.relay AND l.token = s.token
	ORDER BY l.lane FOR UPDATE OF l SKIP LOCKED
)
UPDATE {Leases} l SET relay = $1, token = l.token + 1 FROM mine WHERE l.lane = mine.lane
RETURNING l.lane, l.relay, l.token`

// Take implements [store.Outbox].
func (s *Store) Take(ctx context.Context, relay string, seen []store.Lease) ([]store.Lease, error) {
	lanes, relays, tokens := leaseColumns(seen)
	return queryAll(ctx, s, "taking leases", grantLeases, storesql.ScanLease, s.sql(takeSQL), relay, lanes, relays, tokens)
}

const yieldSQL = `
WITH mine AS MATERIALIZED (
	SELECT l.lane FROM {Leases} l JOIN unnest($2::smallint[], $3::bigint[]) AS h (lane, token)
		ON l.lane = h.lane AND l.token = h.token AND l.relay = $1
	ORDER BY l.lane FOR UPDATE OF l
)
UPDATE {Leases} l SET relay = '' FROM mine WHERE l.lane = mine.lane`

// Yield implements [store.Outbox]. It gives up leases. gone means that the relay is stopping, so its row and its cached
// poll state are removed too.
func (s *Store) Yield(ctx context.Context, relay string, held []store.Lease, gone bool) error {
	if gone {
		defer s.dropPollState(relay)
	}
	return s.runBatch(ctx, "giving up leases", grantLeases+"; GRANT "+grantRelays, func(b *pgx.Batch) {
		lanes, _, tokens := leaseColumns(held)
		b.Queue(s.sql(yieldSQL), relay, lanes, tokens)
		if gone {
			b.Queue(s.sql(`DELETE FROM {Relays} WHERE id = $1`), relay)
		}
	})
}

// Forget implements [store.Outbox].
func (s *Store) Forget(ctx context.Context, relays []string) error {
	return s.runBatch(ctx, "forgetting relays", grantRelays, func(b *pgx.Batch) {
		b.Queue(s.sql(`DELETE FROM {Relays} r WHERE r.id = ANY($1::text[])
			AND NOT EXISTS (SELECT FROM {Leases} l WHERE l.relay = r.id)`), relays)
	})
}

func leaseColumns(leases []store.Lease) (lanes []int16, relays []string, tokens []int64) {
	for _, l := range leases {
		lanes = append(lanes, int16(l.Lane))
		relays = append(relays, l.Relay)
		tokens = append(tokens, l.Token)
	}
	return lanes, relays, tokens
}
