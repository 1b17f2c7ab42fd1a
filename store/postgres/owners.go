package postgres

// The table Owners says to which broker each destination of the outbox belongs.

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/holdfast-mq/holdfast/internal/database/storesql"
	"github.com/holdfast-mq/holdfast/store"
)

const (
	ownersSQL      = `SELECT destination, broker_kind, virtual_host FROM {Owners}`
	insertOwnerSQL = `INSERT INTO {Owners} (destination, broker_kind, virtual_host) VALUES ($1, $2, $3) ON CONFLICT (destination) `
)

// Assign implements [store.Outbox].
func (s *Store) Assign(ctx context.Context, destination string, to store.Broker) (store.Broker, error) {
	var owner storesql.Owner
	err := s.runBatch(ctx, "assigning a destination", grantOwners, func(b *pgx.Batch) {
		b.Queue(s.sql(insertOwnerSQL+`DO NOTHING`), destination, to.Kind, to.VirtualHost)
		b.Queue(s.sql(ownersSQL+` WHERE destination = $1`), destination).QueryRow(func(row pgx.Row) (err error) {
			owner, err = storesql.ScanOwner(row)
			return err
		})
	})
	return owner.Broker, err
}

// Move implements [store.Outbox].
func (s *Store) Move(ctx context.Context, destination string, to store.Broker) error {
	_, err := s.execCount(ctx, "moving a destination", "SELECT, INSERT, UPDATE ON {Owners}",
		s.sql(insertOwnerSQL+`DO UPDATE SET broker_kind = $2, virtual_host = $3`), destination, to.Kind, to.VirtualHost)
	return err
}

// CommandFlags implements [store.Outbox].
func (s *Store) CommandFlags() (flags []string) {
	if s.Schema != DefaultSchema {
		flags = append(flags, "--schema", s.Schema)
	}
	if s.Prefix != "" {
		flags = append(flags, "--prefix", s.Prefix)
	}
	return flags
}
