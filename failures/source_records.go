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
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

const (
	// A queue is no longer shown once its broker's other queues have been asked about for unwatchedAfter without it.
	unwatchedAfter = 2 * time.Minute

	// unservedRetention is how long the queues of a broker that no server asks about are shown as unknown.
	unservedRetention = time.Hour
)

// sourceRecords is what the store has of the source queues, as one transaction sees it.
type sourceRecords map[incident.Source]*queuestate.Queue

func (all sourceRecords) of(in incident.Source) *queuestate.Queue {
	if all[in] == nil {
		all[in] = &queuestate.Queue{Source: in}
	}
	return all[in]
}

// loadSources reads the queues with these names, or all.
func loadSources(t *tx, now time.Time, names ...string) sourceRecords {
	all := sourceRecords{}
	if !t.HasSourceQueues() {
		return all
	}
	where, args := "", sqlArgs(nil)
	if len(names) > 0 {
		where, args = " WHERE queue = ANY($1)", sqlArgs{names}
	}
	var kind, record string
	var in incident.Source
	t.Each(`SELECT 'state', broker, queue, record FROM {source_states}`+where+` UNION ALL SELECT 'control', broker, queue, record FROM {source_controls}`+where+
		` UNION ALL SELECT 'replica', broker, queue, record FROM {replicas}`+where, args, sqlArgs{&kind, &in.Broker, &in.Queue, &record}, func() {
		t.noteDamage("of a source queue", addSourceRecord(all.of(in), kind, []byte(record), now))
	})
	return all
}

func addSourceRecord(q *queuestate.Queue, kind string, record []byte, now time.Time) error {
	switch kind {
	case "state":
		return json.Unmarshal(record, &q.Track)
	case "control":
		return json.Unmarshal(record, &q.Control)
	}
	var r queuestate.Replica
	err := json.Unmarshal(record, &r)
	r.Silent = now.Sub(r.At) > queuestate.SilentAfter
	if now.Sub(r.At) < queuestate.ForgetAfter {
		q.Replicas = append(q.Replicas, r)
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

// dropUnwatched removes the queues that servers have stopped asking about, unless they are paused or have replicas.
func (all sourceRecords) dropUnwatched() (dropped []incident.Source) {
	lastAsked := map[string]time.Time{}
	for in, q := range all {
		if q.Track.AskedAt.After(lastAsked[in.Broker]) {
			lastAsked[in.Broker] = q.Track.AskedAt
		}
	}
	for in, q := range all {
		unwatched := q.Track.AskedAt.IsZero() || q.Track.Trouble == incident.Deleted || lastAsked[in.Broker].Sub(q.Track.AskedAt) > unwatchedAfter
		if unwatched && !q.Control.Paused() && len(q.Replicas) == 0 {
			delete(all, in)
			dropped = append(dropped, in)
		}
	}
	return dropped
}

// judge returns the statuses and the verdicts, each in the order of the queues' names.
func (all sourceRecords) judge(t *tx, brakes incident.Brakes, now time.Time) (statuses []queuestate.Status, verdicts []incident.Verdict) {
	for _, in := range slices.SortedFunc(maps.Keys(all), compareSources) {
		status, verdict := all[in].Judge(brakes, now)
		status.Team = t.teamOf(Source(in))
		statuses = append(statuses, status)
		verdicts = append(verdicts, verdict)
	}
	return statuses, verdicts
}

func compareSources(a, b incident.Source) int {
	return cmp.Or(cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Broker, b.Broker))
}

// observe adds a server's look, and returns the rows of the minutes that have ended.
func (all sourceRecords) observe(t *tx, seen incident.Survey, now time.Time) (minutes [][]any) {
	letters := countDeadLetters(t, all, seen.Listings)
	for in, q := range all {
		// A server that starts while its broker is down finds no queues to ask about.
		if seen.Unreachable[in.Broker] && !q.Track.AskedAt.IsZero() && q.Track.Trouble != incident.Deleted {
			q.Track.AskedAt = now
			q.Track.Trouble = incident.Unreachable
		}
	}
	for _, numbers := range seen.Queues {
		q := all.of(numbers.Source)
		numbers.DeadLetters = letters.of(q, numbers.IsNew)
		if p := q.Observe(numbers, letters.stored[numbers.Source].Messages, now); !p.IsEmpty() {
			minutes = append(minutes, []any{microsOf(p.At), p.Done, p.Failed, p.Backlog, numbers.Queue, numbers.Broker, sanitize(p.Release, maxName)})
		}
	}
	queuestate.MarkReplaced(all)
	return minutes
}

// save takes the same few statements for any number of queues.
func (all sourceRecords) save(t *tx, minutes [][]any, now time.Time) {
	if !t.HasSourceQueues() {
		return
	}
	var rows [][]any
	changed := false
	for in, q := range all {
		if now.Sub(q.Track.AskedAt) > unservedRetention {
			q.Track = queuestate.Track{}
			continue
		}
		status, _ := q.Judge(nil, now)
		contents.CountAsPolled(&status)
		changed = changed || status.State.Well() != q.Track.Shown.Well() || !status.State.Well() && status.State != q.Track.Shown || q.Track.Alarm.Since.Equal(now)
		changed = changed || status.Failed != q.Track.ShownFailed
		q.Track.Shown = status.State
		q.Track.ShownFailed = status.Failed
		rows = append(rows, []any{in.Queue, in.Broker, t.EncodeRecord(q.Track)})
	}
	t.Exec(`DELETE FROM {source_states}`)
	insertRows(t, "source_states", "queue broker record", rows)
	insertRows(t, "source_minutes", "at done failed backlog queue broker release", minutes)
	if changed {
		t.NextID(counterSourceChanges)
	}
}

func insertRows(t *tx, table, columns string, rows [][]any) {
	if len(rows) > 0 {
		t.Insert(table, strings.Fields(columns), rows)
	}
}

func pruneSources(ctx context.Context, db database) error {
	return db.writeWithLock(ctx, failuredb.LockSources, "removing the old history of queues", func(t *tx) error {
		if t.HasSourceQueues() {
			t.Exec(`DELETE FROM {source_minutes} WHERE at < $1`, microsOf(t.Now.Add(-queuestate.HistoryLength)))
			t.Exec(`DELETE FROM {replicas} WHERE at < $1`, microsOf(t.Now.Add(-queuestate.ForgetAfter)))
		}
		return nil
	})
}
