package failures

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// Servers poll the brokers about each source queue. Package queuestate folds the polls into a record for each queue,
// and judges from that whether the queue is flowing, stalled and so on. This file loads and saves those records, so
// that all servers agree, and shows them to callers. A record's Track is what the polls have shown.

const (
	// unwatchedAfter is how long a queue is still shown once the polls of its broker have stopped asking about it.
	unwatchedAfter = 2 * time.Minute

	// unservedRetention is how long a queue's record stays after its last poll. So the queues of a broker that no
	// server polls are shown as unknown for that long.
	unservedRetention = time.Hour
)

// sourceRecords is what the store has of the source queues, as one transaction sees it.
type sourceRecords map[incident.Source]*queuestate.Queue

// of returns the record of a queue, and adds an empty one if there is none.
func (all sourceRecords) of(source incident.Source) *queuestate.Queue {
	if all[source] == nil {
		all[source] = &queuestate.Queue{Source: source}
	}
	return all[source]
}

// loadSources reads the records of the queues with these names, or of all queues. A record has three parts, each in its
// own table: what the polls have shown, the controls that operators have set, and the last report of each consumer, or
// replica.
func loadSources(t *tx, now time.Time, names ...string) sourceRecords {
	all := sourceRecords{}
	var where string
	var args sqlArgs
	if len(names) > 0 {
		where = " WHERE queue = ANY($1)"
		args = sqlArgs{names}
	}
	var kind, record string
	var source incident.Source
	t.Each(`SELECT 'state', broker, queue, record FROM {source_states}`+where+` UNION ALL SELECT 'control', broker, queue, record FROM {source_controls}`+where+
		` UNION ALL SELECT 'replica', broker, queue, record FROM {replicas}`+where, args, sqlArgs{&kind, &source.Broker, &source.Queue, &record}, func() {
		t.failIfDamaged("of a source queue", addSourceRecord(all.of(source), kind, []byte(record), now))
	})
	return all
}

// addSourceRecord decodes one row of [loadSources] into q.
func addSourceRecord(q *queuestate.Queue, kind string, record []byte, now time.Time) error {
	switch kind {
	case "state":
		return json.Unmarshal(record, &q.Track)
	case "control":
		return json.Unmarshal(record, &q.Control)
	}
	var replica queuestate.Replica
	err := json.Unmarshal(record, &replica)
	replica.Silent = now.Sub(replica.At) > queuestate.SilentAfter
	if now.Sub(replica.At) < queuestate.ForgetAfter {
		q.Replicas = append(q.Replicas, replica)
	}
	return err
}

// haveAnswers reports whether a broker has ever told a server about a queue or its dead letters.
func (all sourceRecords) haveAnswers() bool {
	for _, q := range all {
		if !q.Track.AnsweredAt.IsZero() || q.Track.HasListedDeadLetters() {
			return true
		}
	}
	return false
}

// dropUnwatched removes from the map the queues that were deleted, or that servers do not poll. A queue stays while it
// is paused, or its consumers report.
func (all sourceRecords) dropUnwatched() (dropped []incident.Source) {
	lastAsked := map[string]time.Time{} // by broker
	for source, q := range all {
		if q.Track.AskedAt.After(lastAsked[source.Broker]) {
			lastAsked[source.Broker] = q.Track.AskedAt
		}
	}
	for source, q := range all {
		isLeftOutOfPolls := lastAsked[source.Broker].Sub(q.Track.AskedAt) > unwatchedAfter
		unwatched := q.Track.AskedAt.IsZero() || q.Track.Trouble == incident.Deleted || isLeftOutOfPolls
		if unwatched && !q.Control.Paused() && len(q.Replicas) == 0 {
			delete(all, source)
			dropped = append(dropped, source)
		}
	}
	return dropped
}

// judge returns each queue's status, which people see, and its verdict, from which incidents are raised. Both are in
// the order of the queues' names.
func (all sourceRecords) judge(t *tx, brakes incident.Brakes, now time.Time) (statuses []queuestate.Status, verdicts []incident.Verdict) {
	for _, source := range slices.SortedFunc(maps.Keys(all), compareSources) {
		status, verdict := all[source].Judge(brakes, now)
		status.Team = t.teamOf(Source(source))
		statuses = append(statuses, status)
		verdicts = append(verdicts, verdict)
	}
	return statuses, verdicts
}

func compareSources(a, b incident.Source) int {
	return cmp.Or(cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Broker, b.Broker))
}

// observe adds a poll to the records. It returns a row for the table source_minutes for each queue whose minute of
// history has ended.
func (all sourceRecords) observe(t *tx, seen incident.Survey, now time.Time) (minutes [][]any) {
	deadLetters := countDeadLetters(t, all, seen.Listings)
	for source, q := range all {
		// A server that starts while its broker is down finds no queues, so its poll has none. Record the outage for
		// the queues that are known.
		if seen.Unreachable[source.Broker] && !q.Track.AskedAt.IsZero() && q.Track.Trouble != incident.Deleted {
			q.Track.AskedAt = now
			q.Track.Trouble = incident.Unreachable
		}
	}
	for _, polled := range seen.Queues {
		q := all.of(polled.Source)
		polled.DeadLetters = deadLetters.of(q, polled.IsNew)
		minute := q.Observe(polled, deadLetters.stored[polled.Source].Messages, now)
		if !minute.IsEmpty() {
			minutes = append(minutes, []any{microsOf(minute.At), minute.Done, minute.Failed, minute.Backlog, polled.Queue, polled.Broker, sanitize(minute.Release, maxName)})
		}
	}
	queuestate.MarkReplaced(all) // flags queues with generated names whose consumer has moved on to a newer one
	return minutes
}

// save replaces what the store has of the queues' polls, and adds the ended minutes. It takes the same few statements
// for any number of queues.
func (all sourceRecords) save(t *tx, minutes [][]any, now time.Time) {
	var rows [][]any
	consoleNeedsUpdate := false
	for source, q := range all {
		if now.Sub(q.Track.AskedAt) > unservedRetention {
			q.Track = queuestate.Track{}
			continue
		}
		var noBrakes incident.Brakes
		status, _ := q.Judge(noBrakes, now)
		contents.CountAsPolled(&status) // sets status.Failed from the last poll
		// Shown and ShownFailed are the state and the count as of the last save.
		staysWell := status.State.Well() && q.Track.Shown.Well() // as from flowing to idle
		stateChanged := status.State != q.Track.Shown && !staysWell
		alarmBegins := q.Track.Alarm.Since.Equal(now)
		if stateChanged || alarmBegins || status.Failed != q.Track.ShownFailed {
			consoleNeedsUpdate = true
		}
		q.Track.Shown = status.State
		q.Track.ShownFailed = status.Failed
		rows = append(rows, []any{source.Queue, source.Broker, t.EncodeRecord(q.Track)})
	}
	t.Exec(`DELETE FROM {source_states}`)
	insertRows(t, "source_states", "queue broker record", rows)
	insertRows(t, "source_minutes", "at done failed backlog queue broker release", minutes)
	if consoleNeedsUpdate {
		t.NextID(counterSourceChanges)
	}
}

func insertRows(t *tx, table, columns string, rows [][]any) {
	if len(rows) > 0 {
		t.Insert(table, strings.Fields(columns), rows)
	}
}

// pruneSources removes the old history of queues, and the reports of consumers that have long been silent.
func pruneSources(ctx context.Context, db database) error {
	return db.writeWithLock(ctx, failuredb.LockSources, "removing the old history of queues", func(t *tx) error {
		t.Exec(`DELETE FROM {source_minutes} WHERE at < $1`, microsOf(t.Now.Add(-queuestate.HistoryLength)))
		t.Exec(`DELETE FROM {replicas} WHERE at < $1`, microsOf(t.Now.Add(-queuestate.ForgetAfter)))
		return nil
	})
}
