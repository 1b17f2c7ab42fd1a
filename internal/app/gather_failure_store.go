package app

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/database/schema"
	"github.com/holdfast-mq/holdfast/store"
)

// failureStoreProbe probes the second database, c.FailureStore.
func (c GatherConfig) failureStoreProbe() sourceProbe {
	c.Store = c.FailureStore
	c.ExpectFailureStore = true
	return c.databaseProbe()
}

// gatherFailureStore asks the failure store in db. The function that it returns adds the result to the facts, together
// with tables, which describes the outbox and the inbox of the same database.
func (c GatherConfig) gatherFailureStore(ctx context.Context, db Store, tables *doctor.StoreFacts) func(*doctor.Facts) {
	s, facts := failures.New(db), &doctor.FailureFacts{Name: tables.Name, SQLite: schemeOf(c.Store.URL) == "sqlite"}
	var err, recountErr error
	if facts.Status, err = s.Status(ctx); err == nil && c.Recount {
		facts.Differences, recountErr = s.Recount(ctx)
	}
	hasNoStore := errors.Is(err, failures.ErrNoStore)
	return func(f *doctor.Facts) {
		if hasNoStore && !c.ExpectFailureStore || !errors.Is(tables.Err, schema.ErrAbsent) {
			f.Store = tables
		}
		if err == nil {
			f.Failures = facts
		}
		if failed := errors.Join(err, recountErr); failed != nil && !hasNoStore {
			f.Blind = append(f.Blind, fmt.Sprintf("the failure store in %s: %v", facts.Name, failed))
			if f.Store == nil || !errors.Is(failed, store.ErrRefused) { // the role of a relay need not see it
				f.Missed = append(f.Missed, doctor.SourceFailures)
			}
		}
	}
}

// drainedParkedQueues returns the parked queues whose messages serve moves into a failure store. That such a queue is
// empty does not mean that nothing has failed.
func drainedParkedQueues(ctx context.Context, b Broker, survey *broker.Survey) (names []string) {
	drainer, can := b.(broker.Drainer)
	for i := range survey.Sources {
		source := &survey.Sources[i]
		if !can || source.Err != nil {
			continue
		}
		parked, _ := b.ParkedPlace(source.Queue)
		if drained, err := drainer.Drained(ctx, parked); drained {
			names = append(names, parked)
		} else if err != nil && !errors.Is(err, broker.ErrMissing) {
			source.Unknown = append(source.Unknown, "whether a failure store has its parked messages: "+err.Error())
		}
	}
	return names
}
