package failures

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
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
// history has ended. plansOnCopy are those of the server's [Mirror].
func (all sourceRecords) observe(t *tx, seen incident.Survey, plansOnCopy []*planRecord, now time.Time) (minutes [][]any) {
	plans := sync.OnceValue(func() []*planRecord { return append(latestPlans(t), plansOnCopy...) })
	deadLetters := countDeadLetters(t, all, seen.Listings)
	for source, q := range all {
		// A server that starts while its broker is down finds no queues, so its poll has none. Record the outage for
		// the queues that are known.
		if seen.Unreachable[source.Broker] && !q.Track.AskedAt.IsZero() && q.Track.Trouble != incident.Deleted {
			q.Track.AskedAt = now
			q.Track.Trouble = incident.Unreachable
			q.Track.Error = ""
		}
	}
	for _, polled := range seen.Queues {
		q := all.of(polled.Source)
		polled.Error = sanitize(polled.Error, maxNote)
		polled.DeadLetters = deadLetters.of(q, polled.IsNew)
		if since := q.Track.WaveSince(); !since.IsZero() {
			polled.DeadLetters.Replays = replaysTo(q.Source, since, plans())
		}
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
		// Shown, ShownFailed and ShownCounts are as of the last save. The backlog does not count, because it changes all
		// the time in a queue that is well.
		counts := [2]int64{status.Consumers, status.Hold.Messages}
		staysWell := status.State.Well() && q.Track.Shown.Well() // as from flowing to idle
		stateChanged := status.State != q.Track.Shown && !staysWell
		alarmBegins := q.Track.Alarm.Since.Equal(now)
		if stateChanged || alarmBegins || status.Failed != q.Track.ShownFailed || counts != q.Track.ShownCounts {
			consoleNeedsUpdate = true
		}
		q.Track.Shown = status.State
		q.Track.ShownFailed = status.Failed
		q.Track.ShownCounts = counts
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

// A source queue raises an alarm when it gets new dead letters. Package queuestate notices that from counts, and this
// section gathers them for each poll: from the store, and from the dead-letter queues that stay on the broker.

// deadLetterCounts has the numbers of failed messages of all source queues, at one poll.
type deadLetterCounts struct {
	takes    bool                                        // the store takes failed messages
	stored   map[incident.Source]incident.LetterCount    // the store's messages, by source queue
	listed   map[incident.Source][]incident.FailureQueue // by source queue, its dead-letter queues on the broker
	complete map[string]bool                             // by broker: whether listed has all of those
	followed map[incident.Source]bool                    // the dead-letter queues that an earlier poll has counted
	full     map[incident.Source]bool                    // the dead-letter queues that are at their length limit
}

func countDeadLetters(t *tx, all sourceRecords, listings []incident.Listing) *deadLetterCounts {
	c := &deadLetterCounts{
		takes:  t.takesMessages() && !t.mirrored(),
		listed: map[incident.Source][]incident.FailureQueue{}, complete: map[string]bool{}, followed: map[incident.Source]bool{},
		full: map[incident.Source]bool{},
	}
	if c.takes {
		c.stored = countStored(t, all)
	}
	for _, listing := range listings {
		c.complete[listing.Broker] = listing.Complete
		for _, name := range listing.Full {
			c.full[incident.Source{Broker: listing.Broker, Queue: name}] = true
		}
		for _, q := range listing.Untaken { // the dead-letter queues that the store does not drain
			owner := incident.Source{Broker: listing.Broker, Queue: q.Source}
			c.listed[owner] = append(c.listed[owner], q)
		}
	}
	for source, q := range all {
		for _, place := range q.Track.DeadLetterQueues() {
			c.followed[incident.Source{Broker: source.Broker, Queue: place}] = true
		}
	}
	return c
}

// of returns the counts for one source queue. isNew says that this queue has just appeared.
//
// Many libraries create a dead-letter queue with its first message. So one that was missing from an earlier, complete
// list is flagged as new, as is that of a new source queue.
func (c *deadLetterCounts) of(q *queuestate.Queue, isNew bool) incident.DeadLetters {
	letters := incident.DeadLetters{Complete: c.complete[q.Broker]}
	if c.takes {
		letters.Counts = append(letters.Counts, c.stored[q.Source])
	}
	for _, place := range c.listed[q.Source] {
		deadLetterQueue := incident.Source{Broker: q.Broker, Queue: place.Queue}
		wasMissing := (isNew || q.Track.HasListedDeadLetters()) && !c.followed[deadLetterQueue]
		letters.Counts = append(letters.Counts, incident.LetterCount{
			Place: place.Queue, Messages: place.Messages, Waiting: place.Messages, IsNew: wasMissing, IsFull: c.full[deadLetterQueue], MayBeLive: place.MayBeLive,
		})
	}
	return letters
}

// countStored counts each source queue's messages in the store. It includes all states, so that only a new failure
// raises a count. A rise should cause no alarm if the queue has no recent failure, or if the group of its last one is
// muted. The flag NoNews says so.
func countStored(t *tx, all sourceRecords) map[incident.Source]incident.LetterCount {
	counts := map[incident.Source]incident.LetterCount{}
	var source incident.Source
	var c incident.LetterCount
	t.Each(`SELECT p.broker, b.queue, CAST(sum(t.n) AS bigint), CAST(sum(CASE WHEN t.state = 'waiting' THEN t.n ELSE 0 END) AS bigint)
		FROM {tallies} t JOIN {bins} b ON b.id = t.bin JOIN {places} p ON p.id = b.place WHERE t.n <> 0 GROUP BY p.broker, b.queue`,
		nil, sqlArgs{&source.Broker, &source.Queue, &c.Messages, &c.Waiting}, func() { counts[source] = c })
	var withNewFailures []incident.Source
	for source, c := range counts {
		if q := all[source]; q != nil && c.Messages > q.Track.StoredDeadLetters() {
			withNewFailures = append(withNewFailures, source)
		}
	}
	if len(withNewFailures) == 0 {
		return counts
	}
	latest := latestGroups(t)
	muted := mutedGroups(t, latest, withNewFailures)
	for _, source := range withNewFailures {
		c := counts[source]
		c.NoNews = latest[source] == "" || muted[source]
		counts[source] = c
	}
	return counts
}

// recentFailure is how long a failure counts as recent. That outlasts a restart of the server. A message that has
// failed earlier is no new failure, even if it only reaches the store now.
const recentFailure = time.Hour

// latestGroups returns the group of each queue's last failure, if that is recent.
func latestGroups(t *tx) map[incident.Source]string {
	latest := map[incident.Source]string{}
	var source incident.Source
	var group string
	t.Each(`SELECT p.broker, b.queue, g.root FROM {bins} b JOIN {places} p ON p.id = b.place JOIN {groups} g ON g.id = b.group_id
		WHERE b.last_at > $1 ORDER BY b.last_at`, sqlArgs{microsOf(t.Now.Add(-recentFailure))}, sqlArgs{&source.Broker, &source.Queue, &group}, func() { latest[source] = group })
	return latest
}

// mutedGroups reports, for some source queues, whether the latest group of each is muted. It asks as the team of each
// queue, since a team mutes only its own share of a group.
func mutedGroups(t *tx, latest map[incident.Source]string, sources []incident.Source) map[incident.Source]bool {
	muted := map[incident.Source]bool{}
	for _, source := range sources {
		if latest[source] == "" {
			continue
		}
		described := []Group{{ID: latest[source]}}
		t.asTeam(t.teamOf(Source(source)), func() { describeGroups(t, described) })
		muted[source] = described[0].Muted
	}
	return muted
}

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
		if q.Control.Paused() { // earlier releases stored no PauseEvent
			detail.PauseWhy = queryValue[string](t, `SELECT why FROM {audit} WHERE seq = $1 AND queue = $2 AND action = $3`,
				cmp.Or(q.Control.PauseEvent, q.Control.Version), source.Queue, queuestate.PausedAction)
		}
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
		q.Control.Version = t.Counters[failuredb.CounterAudit]     // the number of that event
		if change.Action == queuestate.Pause && change.Why != "" { // a second pause without a reason keeps the first's
			q.Control.PauseEvent = q.Control.Version
		}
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
