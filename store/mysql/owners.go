package mysql

// The table owners says to which broker each destination of the outbox belongs.

import (
	"context"

	"github.com/holdfast-mq/holdfast/internal/database/storesql"
	"github.com/holdfast-mq/holdfast/store"
)

const (
	ownersSQL      = `SELECT destination, broker_kind, virtual_host FROM {owners}`
	insertOwnerSQL = `INSERT INTO {owners} (destination, broker_kind, virtual_host) VALUES (?, ?, ?)`
)

// Assign implements [store.Outbox].
func (s *Store) Assign(ctx context.Context, destination string, to store.Broker) (store.Broker, error) {
	var owner storesql.Owner
	err := s.run(ctx, "assigning a destination", func(ctx context.Context, c conn) (err error) {
		if err := c.exec(ctx, insertOwnerSQL+` ON DUPLICATE KEY UPDATE destination = destination`, destination, to.Kind, to.VirtualHost); err != nil {
			return err
		}
		owner, err = storesql.ScanOwner(c.queryRow(ctx, ownersSQL+` WHERE destination = ?`, destination))
		return err
	})
	return owner.Broker, err
}

// Move implements [store.Outbox].
func (s *Store) Move(ctx context.Context, destination string, to store.Broker) error {
	return s.run(ctx, "moving a destination", func(ctx context.Context, c conn) error {
		return c.exec(ctx, insertOwnerSQL+` ON DUPLICATE KEY UPDATE broker_kind = ?, virtual_host = ?`,
			destination, to.Kind, to.VirtualHost, to.Kind, to.VirtualHost)
	})
}

// CommandFlags implements [store.Outbox].
func (s *Store) CommandFlags() []string {
	if s.Prefix == DefaultPrefix {
		return nil
	}
	return []string{"--prefix", s.Prefix}
}
