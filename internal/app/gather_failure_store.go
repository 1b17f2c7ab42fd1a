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

func (c GatherConfig) failureStoreProbe() sourceProbe {
	c.Store = c.FailureStore
	c.ExpectFailureStore = true
	return c.databaseProbe()
}

// gatherFailureStore adds the failure store to the facts about a database.
func (c GatherConfig) gatherFailureStore(ctx context.Context, db Store, tables *doctor.StoreFacts) func(*doctor.Facts) {
	s, facts := failures.New(db), &doctor.FailureFacts{Name: tables.Name, SQLite: schemeOf(c.Store.URL) == "sqlite"}
	var err, uncounted error
	if facts.Status, err = s.Status(ctx); err == nil && c.Recount {
		facts.Differences, uncounted = s.Recount(ctx)
	}
	none := errors.Is(err, failures.ErrNoStore)
	return func(f *doctor.Facts) {
		if none && !c.ExpectFailureStore || !errors.Is(tables.Err, schema.ErrAbsent) {
			f.Store = tables
		}
		if err == nil {
			f.Failures = facts
		}
		if failed := errors.Join(err, uncounted); failed != nil && !none {
			f.Blind = append(f.Blind, fmt.Sprintf("the failure store in %s: %v", facts.Name, failed))
			if f.Store == nil || !errors.Is(failed, store.ErrRefused) { // the role of a relay need not see it
				f.Missed = append(f.Missed, doctor.SourceFailures)
			}
		}
	}
}

// drainedParkedQueues returns the parked queues that a failure store empties.
func drainedParkedQueues(ctx context.Context, b Broker, survey *broker.Survey) (places []string) {
	d, can := b.(broker.Drainer)
	for i := range survey.Sources {
		source := &survey.Sources[i]
		if !can || source.Err != nil {
			continue
		}
		place, _ := b.ParkedPlace(source.Queue)
		if drained, err := d.Drained(ctx, place); drained {
			places = append(places, place)
		} else if err != nil && !errors.Is(err, broker.ErrMissing) {
			source.Unknown = append(source.Unknown, "whether a failure store has its parked messages: "+err.Error())
		}
	}
	return places
}
