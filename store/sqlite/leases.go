package sqlite

// Relays are the workers that publish the outbox. They share its lanes, which are fixed partitions of the rows. The
// table leases has a row for each lane, with the relay that holds it, and a token that grows each time the lane is
// taken. The table relays has each relay's heartbeat, by which the others notice that it has died.

import (
	"context"

	"github.com/holdfast-mq/holdfast/internal/database/storesql"
	"github.com/holdfast-mq/holdfast/store"
)

// Beat implements [store.Outbox]. It records a heartbeat, and returns all relays and leases.
func (s *Store) Beat(ctx context.Context, self store.Relay) (standing store.Standing, err error) {
	const statement = `
INSERT INTO {relays} (id, name, beat, lease, closed, seen_at, broker_kind, virtual_host) VALUES (?, ?, 1, ?, ?, {now}, ?, ?)
ON CONFLICT (id) DO UPDATE SET beat = beat + 1, name = excluded.name, lease = excluded.lease, closed = excluded.closed, seen_at = excluded.seen_at`
	err = s.write(ctx, "beating", func(tx Execer) (err error) {
		_, err = execCount(ctx, tx, "beating", s.sql(statement), self.ID, self.Name, self.Lease.Microseconds(), store.ClosedText(self.Closed),
			self.Broker.Kind, self.Broker.VirtualHost)
		if err != nil {
			return err
		}
		standing, err = s.readStanding(ctx, tx)
		return err
	})
	return standing, err
}

// Standing implements [store.Outbox].
func (s *Store) Standing(ctx context.Context) (standing store.Standing, err error) {
	err = s.read(ctx, "reading the relays", func(tx Execer) (err error) {
		standing, err = s.readStanding(ctx, tx)
		return err
	})
	return standing, err
}

func (s *Store) readStanding(ctx context.Context, tx Execer) (standing store.Standing, err error) {
	standing.Relays, err = queryAll(ctx, tx, "reading the relays", storesql.ScanRelay,
		s.sql(`SELECT id, name, beat, lease, closed, seen_at, broker_kind, virtual_host FROM {relays} ORDER BY id`))
	if err != nil {
		return standing, err
	}
	owners, err := queryAll(ctx, tx, "reading the destinations' brokers", storesql.ScanOwner, s.sql(ownersSQL))
	if err != nil {
		return standing, err
	}
	standing.Owners = storesql.ByDestination(owners)
	standing.Leases, err = queryAll(ctx, tx, "reading the leases", storesql.ScanLease, s.sql(`SELECT lane, relay, token FROM {leases} ORDER BY lane`))
	return standing, err
}

// Take implements [store.Outbox]. It takes the leases that are still as the relay has seen them.
func (s *Store) Take(ctx context.Context, relay string, seen []store.Lease) (taken []store.Lease, err error) {
	const statement = `UPDATE {leases} SET relay = ?, token = token + 1 WHERE lane = ? AND relay = ? AND token = ?`
	err = s.write(ctx, "taking leases", func(tx Execer) error {
		for _, l := range seen {
			n, err := execCount(ctx, tx, "taking leases", s.sql(statement), relay, l.Lane, l.Relay, l.Token)
			if err != nil {
				return err
			}
			if n > 0 {
				taken = append(taken, store.Lease{Lane: l.Lane, Relay: relay, Token: l.Token + 1})
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return taken, nil
}

// Yield implements [store.Outbox]. It gives up leases. gone means that the relay is stopping, so its row is removed
// too.
func (s *Store) Yield(ctx context.Context, relay string, held []store.Lease, gone bool) error {
	return s.write(ctx, "yielding leases", func(tx Execer) error {
		for _, l := range held {
			_, err := execCount(ctx, tx, "yielding leases",
				s.sql(`UPDATE {leases} SET relay = '' WHERE lane = ? AND relay = ? AND token = ?`), l.Lane, relay, l.Token)
			if err != nil {
				return err
			}
		}
		if !gone {
			return nil
		}
		_, err := execCount(ctx, tx, "leaving", s.sql(`DELETE FROM {relays} WHERE id = ?`), relay)
		return err
	})
}

// Forget implements [store.Outbox].
func (s *Store) Forget(ctx context.Context, relays []string) error {
	const statement = `
DELETE FROM {relays} WHERE id IN (SELECT value FROM json_each(?)) AND id NOT IN (SELECT relay FROM {leases})`
	_, err := s.exec(ctx, "forgetting relays", statement, jsonOf(append([]string{}, relays...))) // [] and not null for nil
	return err
}
