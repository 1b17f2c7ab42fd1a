package failures

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

// Act names the actor and the reason for the audit log. By is required. The store does not verify it, so the caller
// must have authenticated the person.
type Act struct {
	By  string
	Why string

	// NoPerson says that By may be a second name of somebody, as that of a shared token is. Such an actor can neither ask
	// for an approval nor give one.
	NoPerson bool
}

// systemAct is the actor of everything that the store does on its own.
var systemAct = Act{By: "holdfast"}

// Event is a line of the audit log. It is written in the same transaction as its action, and
// the database refuses to change or remove it. Only [Store.Erase] can take a value out of its texts.
type Event struct {
	Number  int64     `json:"number"`
	At      time.Time `json:"at"`
	Actor   string    `json:"actor"`
	Action  string    `json:"action"`
	Plan    int64     `json:"plan,omitempty"`
	Group   string    `json:"group,omitempty"`
	Broker  string    `json:"broker,omitempty"` // of Queue; older events lack it
	Queue   string    `json:"queue,omitempty"`
	Message int64     `json:"message,omitempty"`
	Count   int64     `json:"count,omitempty"` // of messages
	Why     string    `json:"why,omitempty"`
	Detail  string    `json:"detail,omitempty"`
}

// transact validates the actor and the reason, and runs a write transaction.
func (a Act) transact(ctx context.Context, db database, operation string, fn func(*tx) error) error {
	switch {
	case a.By == "" || a.By != strings.TrimSpace(sanitize(a.By, maxName)):
		return errorf(ErrInvalid, "the audit log needs your name: 1 to %d bytes of text, without spaces around it", maxName)
	case len(a.Why) > maxNote:
		return errorf(ErrInvalid, "a reason has at most %d bytes", maxNote)
	}
	return db.write(ctx, operation, fn)
}

// eventSourcesKey names the setting that lists the queues which an event concerns, with their brokers. The log's table
// has no column for a broker.
func eventSourcesKey(number int64) string { return fmt.Sprint(failuredb.PrefixEvent, number) }

// eventWithSources is an event with the queues that it concerns, if the store knows them.
type eventWithSources struct {
	Event
	sources []Source
}

// auditFor logs an event with the source queues that it concerns. A view that is limited to some queues (see
// [Store.Within]) shows the event only if one of these is among them.
func (a Act) auditFor(t *tx, sources []Source, e Event) {
	a.audit(t, e)
	if len(sources) > 0 {
		eventNumber := t.Counters[failuredb.CounterAudit] // audit has just assigned it
		t.SaveSetting(eventSourcesKey(eventNumber), sources)
	}
}

func (a Act) audit(t *tx, e Event) {
	t.RequireDurable()
	t.Exec(`INSERT INTO {audit} (seq, at, actor, action, plan_id, group_id, queue, message, n, why, detail) VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11)`,
		t.NextID(failuredb.CounterAudit), microsOf(t.Now), a.By, e.Action, e.Plan, e.Group, sanitize(e.Queue, maxLine), e.Message, e.Count, sanitize(a.Why, maxNote), sanitize(e.Detail, maxNote))
}

// Record logs an action that the caller takes outside the store. Call it before you act. It sets the event's number,
// time, actor and reason.
func (s *Store) Record(ctx context.Context, e Event, by Act) error {
	db := s.db
	// The temporary store of [Server.NewMirror] forwards its events a second later, so a kill could leave the action
	// without one. Only an event that refers to something in that store must begin there.
	if e.Plan == 0 && e.Group == "" && e.Message == 0 {
		db = db.lasting()
	}
	return by.transact(ctx, db, "writing the audit log", func(t *tx) error {
		var sources []Source
		if e.Broker != "" {
			sources = []Source{{e.Broker, sanitize(e.Queue, maxLine)}}
		}
		by.auditFor(t, sources, e)
		return nil
	})
}

// AuditFilter selects events. Zero fields select all.
type AuditFilter struct {
	Actor string // if nobody has exactly this name, it selects the names that contain it, in upper or lower case
	Plan  int64
	Group string // also selects the events of the plans that had messages of this group
	Since time.Time

	// Reader is the person who asks. A view that is limited to some queues also shows their own sign-ins and tokens,
	// which concern no queue.
	Reader string
}

// actionsOnUsers are the console's events about sessions and tokens. Their Detail has only names.
var actionsOnUsers = []string{"signed in", "session ended", "token created", "token revoked"}

// concernsUser reports whether an event is about a session or a token of this person.
func (e Event) concernsUser(name string) bool {
	isEndedForThem := e.Detail == "of "+name || e.Action == "token revoked" && strings.HasSuffix(e.Detail, ", of "+name)
	return name != "" && oneOf(e.Action, actionsOnUsers...) && (e.Actor == name || isEndedForThem)
}

// matchingActors returns the names that [AuditFilter].Actor selects.
func matchingActors(t *tx, typed string) []string {
	if typed == "" || len(queryColumn[int64](t, `SELECT seq FROM {audit} WHERE actor = $1 LIMIT 1`, typed)) > 0 {
		return []string{typed}
	}
	all := queryColumn[string](t, `SELECT DISTINCT actor FROM {audit}`)
	return slices.DeleteFunc(all, func(name string) bool { return !strings.Contains(strings.ToLower(name), strings.ToLower(typed)) })
}

// A view that is limited to some queues filters events after it has read them. For one page it reads at most
// maxEventBatches batches, each of at least scopedEventBatch events.
const (
	scopedEventBatch = 200
	maxEventBatches  = 20
)

// Audit returns events, newest first.
func (s *Store) Audit(ctx context.Context, f AuditFilter, p Paging) (page Page[Event], err error) {
	db := s.db
	// The temporary store of [Server.NewMirror] forwards its events to the server's log, which is therefore the one to
	// read. But they lose their plans and groups on the way, so a filter on those must read the temporary log.
	if f.Plan == 0 && f.Group == "" {
		db = db.lasting() // the server's database, if this is such a temporary store
	}
	err = db.read(ctx, "reading the audit log", func(t *tx) error {
		var joinedGroups []string
		if f.Group != "" {
			g, err := findGroup(t, f.Group)
			if err != nil {
				return err
			}
			joinedGroups = queryColumn[string](t, `SELECT id FROM {groups} WHERE root = $1`, g.Root)
		}
		actors := matchingActors(t, sanitize(f.Actor, maxName))
		batchSize := p.size() + 1
		if t.scope != nil { // most events may be about other queues
			batchSize = max(batchSize, scopedEventBatch)
		}
		var found []Event
		below := p.below()
		more := true
		for round := 0; more && len(found) <= p.size() && round < maxEventBatches; round++ {
			events := queryEvents(t, `seq < $1 AND at >= $2 AND ($3 = '' OR actor = ANY($8)) AND CAST($4 AS bigint) IN (0, plan_id)
				AND ($5 = '' OR group_id = ANY($6) OR plan_id IN (SELECT plan_id FROM {plan_groups} WHERE group_id = ANY($6)))
				ORDER BY seq DESC LIMIT $7`, below, microsOf(f.Since), sanitize(f.Actor, maxName), f.Plan, f.Group, joinedGroups, batchSize, actors)
			more = len(events) == batchSize
			if more {
				below = events[batchSize-1].Number
			}
			found = append(found, eventsInScope(t, events)...)
			if t.scope != nil {
				found = append(found, slices.DeleteFunc(events, func(e Event) bool { return !e.concernsUser(f.Reader) })...)
			}
		}
		slices.SortFunc(found, func(a, b Event) int { return cmp.Compare(b.Number, a.Number) })
		page = pageFrom(found, p, func(e Event) int64 { return e.Number })
		if more && page.Next == 0 { // the batches ran out before the page was full
			page.Next = below
		}
		return nil
	})
	return page, err
}

// eventsInScope returns the events that the transaction's scope may see, and fills in their Broker.
func eventsInScope(t *tx, events []Event) []Event {
	var keys []string
	for _, e := range events {
		// Two kinds of event need their recorded source queues: one about a queue, to get its Broker, and one about a
		// group, to decide whether a limited view may show it.
		isScopedGroupEvent := e.Group != "" && t.scope != nil
		if e.Queue != "" || isScopedGroupEvent {
			keys = append(keys, eventSourcesKey(e.Number))
		}
	}
	stored := loadSettings[[]Source](t, keys...)
	var visible []Event
	inScope := map[Event]bool{} // a cache, since most events are about the same few plans and groups
	for _, e := range events {
		sources := stored[eventSourcesKey(e.Number)]
		if e.Queue != "" && len(sources) == 1 {
			e.Broker = sources[0].Broker
		}
		cacheKey := Event{Plan: e.Plan, Group: e.Group, Queue: e.Queue}
		if len(sources) > 0 { // the answer then holds for this event alone
			cacheKey.Number = e.Number
		}
		if _, asked := inScope[cacheKey]; !asked {
			inScope[cacheKey] = t.scope.hasEvent(t, eventWithSources{e, sources})
		}
		if inScope[cacheKey] {
			visible = append(visible, e)
		}
	}
	return visible
}

// queryEvents reads events, and masks the values in their texts that the caller may not see.
func queryEvents(t *tx, where string, args ...any) (all []Event) {
	var e Event
	t.Each(`SELECT seq, at, actor, action, plan_id, group_id, queue, message, n, why, detail FROM {audit} WHERE `+where, args,
		sqlArgs{&e.Number, (*micros)(&e.At), &e.Actor, &e.Action, &e.Plan, &e.Group, &e.Queue, &e.Message, &e.Count, &e.Why, &e.Detail}, func() {
			// The Detail of an export is its filter, which may quote values of bodies.
			seesOnlySomeBodies := t.bodies != nil
			if seesOnlySomeBodies && e.Action == "export started" {
				e.Detail = maskExportFilter(e.Detail)
			}
			all = append(all, e)
		})
	for i, e := range all {
		if e.Actor == systemAct.By { // the reason for which the store has stopped a plan may quote an error
			all[i].Why = maskStopReason(t, e.Plan, e.Why)
		}
	}
	return all
}

// maskExportFilter masks a filter for those who may not see bodies. Its words and errors may quote a hidden value, which
// somebody has looked for. It is then masked whole.
func maskExportFilter(text string) string {
	root, err := filter.Parse(text, time.Now())
	if err != nil || root.Contains(func(c *filter.Node) bool { return c.Kind == filter.Words || c.Is("error") }) {
		return redact.Mask
	}
	return filter.MaskValues(text)
}

// maskReason takes the hidden values of a plan's messages out of a reason that a person has typed, since readers see
// it. A reason quotes a value only if the plan is about one customer. So large plans are left alone, where a word of the
// reason could equal some value by chance.
func maskReason(t *tx, plan int64, why string) string {
	const maxMessages = 20
	rules := loadPolicy(t).Hide.rules()
	if why == "" || rules.Empty() {
		return why
	}
	seqs := queryColumn[int64](t, `SELECT seq FROM {items} WHERE plan_id = $1 LIMIT $2`, plan, maxMessages+1)
	if len(seqs) == 0 || len(seqs) > maxMessages {
		return why
	}
	messages, _ := loadBatch(t, seqs)
	for _, m := range messages {
		why = masked.Reason(rules, m.Stored, why)
	}
	return why
}

// systemActf is systemAct with a reason.
func systemActf(format string, args ...any) Act {
	return Act{By: systemAct.By, Why: fmt.Sprintf(format, args...)}
}
