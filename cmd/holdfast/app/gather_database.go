package app

import (
	"context"
	"errors"
	"fmt"
	"strings"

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

// optionalIfFromDatabaseURL wraps the probe of a database that only DATABASE_URL names. That may be another program's
// database, so a failure becomes a note in the facts, and does not fail the command.
//
// If the database is the only source, it must answer. Even then, the absence of Holdfast's tables is only a note.
func (c GatherConfig) optionalIfFromDatabaseURL(database sourceProbe) sourceProbe {
	if !c.StoreOptional {
		return database
	}
	isOnlySource := c.Management+c.Broker.URL+c.Prometheus+c.FailureStore.URL == "" && len(c.Manifests) == 0
	optional := database
	optional.auxiliary = true
	optional.run = func(ctx context.Context) (func(*doctor.Facts), error) {
		fill, err := database.run(ctx)
		if err == nil {
			err = whyNotHoldfasts(fill)
		}
		if errors.Is(err, schema.ErrAbsent) {
			err = errors.New("it has none of Holdfast's tables")
		} else if err == nil || isOnlySource { // a success, or a failure that must fail the command
			return fill, err
		}
		why := strings.Join(strings.Fields(err.Error()), " ") // on one line
		return func(f *doctor.Facts) {
			f.Blind = append(f.Blind, fmt.Sprintf("the database in DATABASE_URL: %s. If Holdfast uses it, name it in HOLDFAST_STORE", why))
		}, nil
	}
	return optional
}

// whyNotHoldfasts takes the result of a database's probe, and returns an error if Holdfast's tables are absent or this
// user may not read them. Outdated tables still show that Holdfast uses the database.
func whyNotHoldfasts(fill func(*doctor.Facts)) error {
	var f doctor.Facts
	fill(&f)
	if f.Failures != nil || f.Store == nil { // it has a failure store, or is meant to get one
		return nil
	}
	if errors.Is(f.Store.Err, schema.ErrAbsent) || errors.Is(f.Store.Err, store.ErrRefused) {
		return f.Store.Err
	}
	return nil
}
