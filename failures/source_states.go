package failures

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// SourceQueues has the states and the controls of the queues that services consume. Only package console and the
// command are meant to call it, and its result may change in any release.
func (s *Store) SourceQueues() queuestate.Store { return sourceQueues{db: s.db.lasting()} }

// sourceQueues implements [queuestate.Store], whose comments describe its methods. [sourceRecords] keeps each queue's
// record, with its polls (Track), controls and replicas.
type sourceQueues struct{ db database }

// currentSources returns the records of the watched queues with these names, or of all. It adds what the caller has
// just seen on the brokers, and stores nothing.
func currentSources(t *tx, callerSurvey incident.Survey, names ...string) sourceRecords {
	all := loadSources(t, t.Now, names...)
	dropped := all.dropUnwatched()
	for _, polled := range callerSurvey.Queues {
		// The caller's guess that a service consumes a queue does not bring back one that servers no longer watch.
		if polled.Guessed && slices.Contains(dropped, polled.Source) {
			continue
		}
		if len(names) == 0 || slices.Contains(names, polled.Queue) {
			all.of(polled.Source).GlanceBeside(polled, t.Now) // keeps the servers' record where that says more
		}
	}
	return all
}

func (s sourceQueues) Overview(ctx context.Context, seen incident.Survey, names ...string) (overview queuestate.Overview, err error) {
	err = s.db.read(ctx, "listing queues and incidents", func(t *tx) error {
		state := loadIncidents(t)
		statuses, verdicts := state.observeQueues(t, seen, currentSources(t, seen, names...), t.Now)
		overview.Queues = slices.DeleteFunc(statuses, func(q queuestate.Status) bool { return !t.scope.has(Source(q.Source)) })
		for i := range overview.Queues {
			contents.CountAsPolled(&overview.Queues[i])
		}
		slices.SortStableFunc(overview.Queues, func(a, b queuestate.Status) int { return a.State.Rank() - b.State.Rank() })
		overview.Incidents = state.visible(t, verdicts)
		return nil
	})
	return overview, err
}

func (s sourceQueues) Record(ctx context.Context, seen incident.Survey) error {
	w := incidentWatcher{db: s.db, clock: func(t *tx) time.Time { return t.Now }}
	_, _, err := w.record(ctx, &seen)
	return err
}

func unknownSource(in incident.Source) error {
	return errorf(ErrNotFound, "serve watches no queue %.60q of yours on the broker %.60q", in.Queue, in.Broker)
}

func (s sourceQueues) Detail(ctx context.Context, seen incident.Survey, source incident.Source, history time.Duration) (detail queuestate.Detail, err error) {
	err = s.db.read(ctx, "reading a queue", func(t *tx) error {
		q := currentSources(t, seen, sanitize(source.Queue, maxNote))[source]
		if q == nil || !t.scope.has(Source(source)) {
			return unknownSource(source)
		}
		detail = queuestate.Detail{Replicas: slices.DeleteFunc(slices.Clone(q.Replicas), func(r queuestate.Replica) bool { return r.Stopped })}
		slices.SortFunc(detail.Replicas, func(a, b queuestate.Replica) int {
			return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Instance, b.Instance))
		})
		detail.Status, _ = q.Judge(loadIncidents(t).brakes, t.Now)
		contents.CountAsPolled(&detail.Status)
		detail.Partitions = q.Partitions()
		detail.Findings = q.Track.Findings
		detail.Team = t.teamOf(Source(source))
		detail.History = loadHistory(t, q, history)
		// The version of a queue's controls is the number of their last change in the audit log.
		detail.Why = queryValue[string](t, `SELECT why FROM {audit} WHERE seq = $1 AND queue = $2`, q.Control.Version, source.Queue)
		// A cause gets the title of its group only if that group has occurred in this very queue.
		for i, cause := range detail.Causes {
			if slices.Contains(sourcesOf(binsOfGroups(t, cause.Group)), Source(source)) {
				t.asTeam(detail.Team, func() { detail.Causes[i].Title = notifiedTitle(t, cause.Group) })
			}
		}
		return nil
	})
	return detail, err
}

// loadHistory returns a point for each recent minute of a queue, including the current one.
func loadHistory(t *tx, q *queuestate.Queue, length time.Duration) (all []queuestate.Point) {
	var p queuestate.Point
	t.Each(`SELECT at, done, failed, backlog, release FROM {source_minutes} WHERE queue = $1 AND broker = $2 AND at > $3 ORDER BY at`,
		sqlArgs{q.Queue, q.Broker, microsOf(t.Now.Add(-length))}, sqlArgs{(*micros)(&p.At), &p.Done, &p.Failed, &p.Backlog, &p.Release}, func() { all = append(all, p) })
	if !q.Track.Minute.IsEmpty() {
		all = append(all, q.Track.Minute)
	}
	return all
}

func (s sourceQueues) Steer(ctx context.Context, source incident.Source, change queuestate.Change) (warnings []string, err error) {
	if err := change.Check(); err != nil {
		return nil, errorf(ErrInvalid, "%v", err)
	}
	by := Act{By: change.By, Why: change.Why}
	err = by.transact(ctx, s.db, "steering a queue", func(t *tx) error {
		q := loadSources(t, t.Now, sanitize(source.Queue, maxNote))[source]
		if q == nil || !t.scope.has(Source(source)) {
			return unknownSource(source)
		}
		var refusal error
		warnings, refusal = q.Warnings(change)
		if refusal != nil {
			return &classError{class: errors.Join(ErrConflict, refusal), text: refusal.Error()}
		}
		action, detail := q.Apply(change, t.Now)
		by.auditFor(t, []Source{Source(source)}, Event{Action: action, Queue: source.Queue, Detail: cmp.Or(detail, strings.Join(warnings, "; "))})
		q.Control.Version = t.Counters[failuredb.CounterAudit] // the number of that event
		t.Upsert(failuredb.Row{Table: "source_controls", Key: "queue broker", Replace: "record"}, source.Queue, source.Broker, t.EncodeRecord(q.Control))
		return nil
	})
	return warnings, err
}

func (s sourceQueues) Directory(ctx context.Context) (directory queuestate.Directory, err error) {
	err = s.db.read(ctx, "reading the controls of queues", func(t *tx) error {
		directory = queuestate.Directory{At: t.Now, Queues: map[incident.Source]queuestate.Listing{}, BrokerIDs: map[string]queues.BrokerID{}}
		var source incident.Source
		var control string
		var running, active, reported, expected, unwell, keepsDeadLetters int64
		// One query reads three tables, and each row has zeros in the columns of the other two. A queue's record is not
		// decoded: its JSON leaves out a field that is not set, so hasField just looks for the name.
		hasField := func(field string) string { return `, CASE WHEN record LIKE '%"` + field + `":%' THEN 1 ELSE 0 END` }
		t.Each(`SELECT broker, queue, '', CAST(sum(running) AS bigint), CAST(sum(active) AS bigint), 1, 0, 0, 0 FROM {replicas} WHERE at > $1 GROUP BY broker, queue
			UNION ALL SELECT broker, queue, record, 0, 0, 0, 0, 0, 0 FROM {source_controls}
			UNION ALL SELECT broker, queue, '', 0, 0`+hasField("ReportedAt")+hasField("Expected")+hasField("Unwell")+hasField("KeepsDeadLetters")+` FROM {source_states}`,
			sqlArgs{microsOf(t.Now.Add(-queuestate.SilentAfter))},
			sqlArgs{&source.Broker, &source.Queue, &control, &running, &active, &reported, &expected, &unwell, &keepsDeadLetters}, func() {
				listing := directory.Queues[source]
				listing.Replicas += running
				listing.Active += active
				listing.HasReported = listing.HasReported || reported > 0
				listing.Expected = listing.Expected || expected > 0
				listing.Unwell = listing.Unwell || unwell > 0
				listing.KeepsDeadLetters = listing.KeepsDeadLetters || keepsDeadLetters > 0
				t.failIfDamaged("of a source queue", json.Unmarshal([]byte(cmp.Or(control, "{}")), &listing.Control))
				directory.Queues[source] = listing
			})
		keys := queryColumn[string](t, `SELECT name FROM {settings} WHERE name LIKE $1`, failuredb.PrefixBrokerID+"%")
		for key, id := range t.SettingTexts(keys...) {
			directory.BrokerIDs[strings.TrimPrefix(key, failuredb.PrefixBrokerID)] = queues.BrokerID(id)
		}
		return nil
	})
	return directory, err
}

func (s sourceQueues) SaveReplicas(ctx context.Context, replicas []queuestate.Replica, changed bool) error {
	return s.db.writeWithLock(ctx, failuredb.LockSources, "recording reports", func(t *tx) error {
		oneIf := map[bool]int64{true: 1, false: 0} // the columns running and active are numbers, which Directory adds up
		var ids []string
		var rows [][]any
		for _, r := range replicas {
			r.At = t.Now.Add(-time.Since(r.At)) // from this machine's clock to the database's
			// The id includes the queue, so that a token for one queue cannot replace a replica of another.
			id := r.Instance + " " + r.Source.Link() // the link to a queue's page serves as its key
			ids = append(ids, id)
			rows = append(rows, []any{id, microsOf(r.At), oneIf[!r.Stopped], oneIf[r.Active && !r.Stopped], r.Source.Queue, r.Source.Broker, t.EncodeRecord(r)})
		}
		t.Exec(`DELETE FROM {replicas} WHERE id = ANY($1) OR at < $2`, ids, microsOf(t.Now.Add(-queuestate.ForgetAfter)))
		insertRows(t, "replicas", "id at running active queue broker record", rows)
		if changed {
			t.NextID(counterSourceChanges)
		}
		return nil
	})
}
