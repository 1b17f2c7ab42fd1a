package service

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/store"
)

const (
	checkTimeout  = 5 * time.Second
	checkInterval = time.Second
)

// refuseUnmigrated fails if the tables are missing or too old, so that no part takes a message. It asks only once,
// because a service also starts while its database is down. checkTables or the relay then get the answer later, and
// report all other faults.
func refuseUnmigrated(ctx context.Context, tables store.Outbox) error {
	if tables == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	if err := tables.Check(ctx); errors.Is(err, store.ErrSchema) {
		return fmt.Errorf("service: %w", err)
	}
	return nil
}

// checkTables fails if the database's tables are missing or unusable. A service without a relay needs this check,
// because it would otherwise be ready while each of its messages fails. It waits out an outage of the database.
func checkTables(ctx context.Context, tables store.Outbox) error {
	for {
		bounded, cancel := context.WithTimeout(ctx, checkTimeout)
		err := tables.Check(bounded)
		cancel()
		switch {
		case err == nil, errors.Is(err, store.ErrNoRelay): // ErrNoRelay: the tables are right, but this role may not relay
			return nil
		case errors.Is(err, store.ErrSchema), errors.Is(err, store.ErrRefused), errors.Is(err, store.ErrConfig):
			return fmt.Errorf("service: %w", err)
		}
		if !wait.Sleep(ctx, checkInterval) {
			return nil
		}
	}
}

// warnOfUnknownName warns if the inbox has records, but none under name. With a typo in that name, pruning would
// succeed and remove nothing.
func warnOfUnknownName(ctx context.Context, records store.Inbox, name string, logger *slog.Logger) {
	all, _ := records.Inboxes(ctx) // pruning reports a database that fails
	var names []string
	for _, in := range all {
		names = append(names, in.Consumer)
	}
	if len(names) > 0 && !slices.Contains(names, name) {
		logger.WarnContext(ctx, "holdfast: nothing to prune under this inbox name yet. That is normal until its handler has finished a message. "+
			"If it has, check that the name to prune is spelled as in the handler", "consumer", name, "names_with_records", names)
	}
}
