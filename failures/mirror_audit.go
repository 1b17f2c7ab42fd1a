package failures

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// forwardAudit copies people's actions from the mirror's temporary audit log to the lasting log of the server that has
// made the mirror (see [Server.NewMirror]). It does so each second, and once more when ctx ends.
func (m *Mirror) forwardAudit(ctx context.Context) {
	var forwardedUpTo int64
	for wait.Sleep(ctx, time.Second) {
		// An error can be ignored: the next round tries again, and the server reports a database that fails.
		forwardedUpTo, _ = m.forwardEvents(ctx, forwardedUpTo)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownGrace)
	defer cancel()
	if _, err := m.forwardEvents(ctx, forwardedUpTo); err != nil {
		m.server.tasks.Logger.Warn("holdfast: the audit log lacks the last actions in the console", "error", err)
	}
}

// forwardEvents forwards the events after a number, except for the store's own. It returns the number of the last one
// that is forwarded.
func (m *Mirror) forwardEvents(ctx context.Context, after int64) (int64, error) {
	var events []eventWithSources
	err := m.store.db.read(ctx, "reading the audit log", func(t *tx) error {
		events = nil
		for _, e := range eventsInScope(t, queryEvents(t, `seq > $1 AND actor <> $2 ORDER BY seq`, after, systemAct.By)) {
			events = append(events, eventForServerLog(t, e))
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

// eventForServerLog returns the form of an event for the server's log. That store does not have the mirror's plans and
// groups, so their ids go into Detail. Unless the event concerns exactly one queue, it names none, and only people who
// have all queues see it.
func eventForServerLog(t *tx, e Event) eventWithSources {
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
	forwarded := eventWithSources{Event: Event{Number: e.Number, Actor: e.Actor, Action: e.Action, Count: e.Count, Why: e.Why, Detail: e.Detail}}
	if len(sources) == 1 {
		forwarded.Queue = sources[0].Queue
		forwarded.sources = sources
	}
	return forwarded
}
