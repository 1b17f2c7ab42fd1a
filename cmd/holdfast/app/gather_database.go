package app

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/database/schema"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/store"
)

// databaseProbe asks c.Store about all that Holdfast may keep there: an outbox, an inbox, messages that consumers have
// set aside, and the failure store.
func (c GatherConfig) databaseProbe() sourceProbe {
	name := c.Store.displayName()
	return sourceProbe{source: doctor.SourceStore, name: "the database " + name, run: func(ctx context.Context) (func(*doctor.Facts), error) {
		ctx, cancel := context.WithTimeout(ctx, c.Timeout)
		defer cancel()
		if err := c.Store.checkExists(); err != nil {
			return nil, err
		}
		s, err := c.OpenStore(ctx, c.Store)
		if err != nil {
			return nil, classifyTimeout(ctx, err)
		}
		defer s.Close()
		tables, err := doctor.LookAtStore(ctx, s, name)
		if err != nil {
			return nil, classifyTimeout(ctx, err)
		}
		if c.Store.IsMySQL() {
			return fillFromMySQL(tables), nil
		}
		return c.gatherFailureStore(ctx, s, tables), nil
	}}
}

// fillFromMySQL adds the facts of a MySQL database. It has no failure store, and the doctor cannot check its open
// transactions.
func fillFromMySQL(tables *doctor.StoreFacts) func(*doctor.Facts) {
	return func(f *doctor.Facts) {
		f.Store = tables
		f.Blind = append(f.Blind, "open transactions in "+tables.Name+" (HF106): on MySQL, an administrator finds them in information_schema.innodb_trx")
	}
}

// failureStoreProbe probes the second database, c.FailureStore.
func (c GatherConfig) failureStoreProbe() sourceProbe {
	c.Store = c.FailureStore
	c.ExpectFailureStore = true
	return c.databaseProbe()
}

// gatherFailureStore asks the failure store in db. The function that it returns adds the result to the facts, together
// with tables, which describes the outbox and the inbox of the same database.
func (c GatherConfig) gatherFailureStore(ctx context.Context, db Store, tables *doctor.StoreFacts) func(*doctor.Facts) {
	s := failures.New(db)
	facts := &doctor.FailureFacts{Name: tables.Name, SQLite: schemeOf(c.Store.URL) == "sqlite"}
	var err, recountErr error
	if facts.Status, err = s.Status(ctx); err == nil && c.Recount {
		facts.Differences, recountErr = s.Recount(ctx)
	}
	hasNoStore := errors.Is(err, failures.ErrNoStore)
	return func(f *doctor.Facts) {
		// Report the outbox if its tables exist. If they are absent, that is a fault only in a database that has no
		// other purpose, because it neither has a failure store nor is meant to get one.
		shouldHaveOutbox := hasNoStore && !c.ExpectFailureStore
		if shouldHaveOutbox || !errors.Is(tables.Err, schema.ErrAbsent) { // tables.Err is from checking the outbox's tables
			f.Store = tables
		}
		if err == nil {
			f.Failures = facts
		}
		if failed := errors.Join(err, recountErr); failed != nil && !hasNoStore {
			f.Blind = append(f.Blind, fmt.Sprintf("the failure store in %s: %v", facts.Name, failed))
			// The role of an outbox relay may be refused access to the failure store. That counts as no failed probe.
			isOutboxOnlyRole := f.Store != nil && errors.Is(failed, store.ErrRefused)
			if !isOutboxOnlyRole {
				f.Missed = append(f.Missed, doctor.SourceFailures)
			}
		}
	}
}
