package failures

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// forwardAudit copies what people do with a temporary copy to the server's audit log, which outlasts it.
func (m *Mirror) forwardAudit(ctx context.Context) {
	var last int64
	for wait.Sleep(ctx, time.Second) {
		last, _ = m.forwardEvents(ctx, last) // the server reports a database that fails
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownGrace)
	defer cancel()
	if _, err := m.forwardEvents(ctx, last); err != nil {
		m.server.tasks.Logger.Warn("holdfast: the audit log lacks the last actions in the console", "error", err)
	}
}

// forwardEvents returns the number of the last event that it has dealt with.
func (m *Mirror) forwardEvents(ctx context.Context, after int64) (int64, error) {
	var events []loadedEvent
	err := m.store.db.read(ctx, "reading the audit log", func(t *tx) error {
		events = nil
		for _, e := range eventsInScope(t, queryEvents(t, `seq > $1 AND actor <> $2 ORDER BY seq`, after, systemAct.By)) {
			events = append(events, lastingEvent(t, e))
		}
		return nil
	})
	if err != nil || len(events) == 0 {
		return after, err
	}
	err = m.store.db.lasting().write(ctx, "writing the audit log", func(t *tx) error {
		for _, e := range events {
			Act{By: e.Actor, Why: e.Why}.auditFor(t, e.sources, e.Event)
		}
		return nil
	})
	if err != nil {
		return after, err
	}
	return events[len(events)-1].Number, nil
}

// lastingEvent puts into words what only the copy knows by number. If it concerns several queues, only people with all queues see it.
func lastingEvent(t *tx, e Event) loadedEvent {
	var sources []Source
	if e.Broker != "" {
		sources = []Source{{e.Broker, e.Queue}}
	}
	if p, err := findPlan(t, e.Plan); err == nil {
		sources = p.sources(t)
		e.Detail = joinPresent(": ", fmt.Sprintf("plan %d, to %s %d", p.ID, p.Kind, p.Total), e.Detail)
	}
	if e.Group != "" {
		e.Detail = joinPresent(": ", "group "+e.Group, e.Detail)
	}
	lasting := loadedEvent{Event: Event{Number: e.Number, Actor: e.Actor, Action: e.Action, Count: e.Count, Why: e.Why, Detail: e.Detail}}
	if len(sources) == 1 {
		lasting.Queue = sources[0].Queue
		lasting.sources = sources
	}
	return lasting
}
