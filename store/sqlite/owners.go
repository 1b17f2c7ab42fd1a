package sqlite

// The table owners says to which broker each destination of the outbox belongs.

import (
	"context"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/database/storesql"
	"github.com/holdfast-mq/holdfast/store"
)

const (
	ownersSQL      = `SELECT destination, broker_kind, virtual_host FROM {owners}`
	insertOwnerSQL = `INSERT INTO {owners} (destination, broker_kind, virtual_host) VALUES (?1, ?2, ?3) ON CONFLICT (destination) `
)

// Assign implements [store.Outbox].
func (s *Store) Assign(ctx context.Context, destination string, to store.Broker) (store.Broker, error) {
	const doing = "assigning a destination"
	var owner storesql.Owner
	err := s.write(ctx, doing, func(tx Execer) (err error) {
		if _, err = execCount(ctx, tx, doing, s.sql(insertOwnerSQL+`DO NOTHING`), destination, to.Kind, to.VirtualHost); err != nil {
			return err
		}
		owner, err = queryOne(ctx, tx, "a destination's broker", storesql.ScanOwner, s.sql(ownersSQL+` WHERE destination = ?`), destination)
		return err
	})
	return owner.Broker, err
}

// Move implements [store.Outbox].
func (s *Store) Move(ctx context.Context, destination string, to store.Broker) error {
	_, err := s.exec(ctx, "moving a destination", insertOwnerSQL+`DO UPDATE SET broker_kind = ?2, virtual_host = ?3`, destination, to.Kind, to.VirtualHost)
	return err
}

// CommandFlags implements [store.Outbox]. They lack the file if the caller has supplied the database.
func (s *Store) CommandFlags() (flags []string) {
	if s.path != "" {
		flags = append(flags, "--store", "sqlite:"+strings.ReplaceAll(s.path, "%", "%25"))
	}
	if s.prefix != DefaultPrefix {
		flags = append(flags, "--prefix", s.prefix)
	}
	return flags
}
