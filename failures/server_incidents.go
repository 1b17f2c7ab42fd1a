package failures

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/incident"
)

// incidentWatcher keeps the list of incidents up to date, and has its changes announced.
type incidentWatcher struct {
	db        database
	receivers []*notificationSender
	texts     *notificationTexts

	look    func(context.Context, []incident.Source) incident.Survey // may be nil
	known   atomic.Pointer[[]incident.Source]                        // see sourcesOfFailures
	watched atomic.Pointer[[]incident.Source]                        // those that have a state
	busy    atomic.Pointer[map[incident.Source]bool]
	alarms  atomic.Pointer[judgedQueues]

	// clock returns the time of a transaction.
	clock func(*tx) time.Time
}

// WatchQueues has the server follow and announce the states of queues. look should also ask about the queues
// that it is given. It is for holdfast serve. Call it before [Server.Run].
func (s *Server) WatchQueues(look func(ctx context.Context, troubled []incident.Source) incident.Survey) {
	s.incidents.look = look
}

// judgedQueues is what [Server.Alarms] returns, and when that was.
type judgedQueues struct {
	at    time.Time
	kinds map[incident.Source]string
}

// Alarms has an entry for each queue with a state: the kind of its announced incident, or "". It is empty while the server
// cannot judge them. It is for holdfast serve, and does not block.
func (s *Server) Alarms() map[incident.Source]string {
	judged := s.incidents.alarms.Load()
	if judged == nil || time.Since(judged.at) > unwatchedAfter {
		return nil
	}
	return judged.kinds
}

func (w *incidentWatcher) keepAlarms(l *incident.List, sources sourceRecords) {
	kinds := l.Alarms()
	for in := range sources {
		if _, alarms := kinds[in]; !alarms {
			kinds[in] = ""
		}
	}
	w.alarms.Store(&judgedQueues{time.Now(), kinds})
}

// watchQueues is a task of its own, so that a broker that hangs delays no notification.
func (w *incidentWatcher) watchQueues(ctx context.Context) error {
	if w.look == nil {
		return nil
	}
	if w.known.Load() == nil {
		if _, _, err := w.record(ctx, nil); err != nil {
			return err
		}
	}
	seen := w.look(ctx, *w.known.Load())
	w.texts.hosts.Store(&seen.Hosts)
	sources, isFirst, err := w.record(ctx, &seen)
	if err != nil {
		return err
	}
	unwatched := sources.dropUnwatched()
	var questions []incident.Question
	err = updateIncidents(ctx, w.db, func(t *tx, s *incidentState) error {
		for _, in := range unwatched {
			s.Withdraw(in, w.clock(t))
		}
		if isFirst {
			s.NoteFirstLook(w.clock(t))
		}
		s.observeQueues(t, seen, sources, w.clock(t))
		w.busy.Store(&s.busy)
		w.keepAlarms(&s.List, sources)
		w.subscribe(t, s)
		questions = s.Questions(w.clock(t))
		return nil
	})
	if err != nil {
		return err
	}
	return w.answerQuestions(ctx, questions)
}

// record stores a look, if there is one, and notes what the next must ask about. isFirst says that no broker had answered before.
func (w *incidentWatcher) record(ctx context.Context, seen *incident.Survey) (sources sourceRecords, isFirst bool, err error) {
	err = w.db.writeWithLock(ctx, failuredb.LockSources, "recording the states of queues", func(t *tx) error {
		now := w.clock(t)
		sources = loadSources(t, now)
		if seen != nil {
			hadAnswers := sources.haveAnswers()
			sources.save(t, sources.observe(t, *seen, now), now)
			isFirst = !hadAnswers && sources.haveAnswers()
		}
		w.known.Store(new(sourcesOfFailures(t)))
		w.watched.Store(new(slices.SortedFunc(maps.Keys(sources), compareSources)))
		return nil
	})
	return sources, isFirst, err
}

// sourcesOfFailures returns the queues whose failures have come through a queue that is drained now.
func sourcesOfFailures(t *tx) (all []incident.Source) {
	const most = 200 // producers can make up the names of queues
	drained := map[int64]bool{}
	for _, p := range loadDrainedQueues(t) {
		drained[p.id] = p.Drained
	}
	for _, known := range t.knownSources() {
		if in := incident.Source(known.Source); drained[known.place] && in.Queue != "" && len(all) < most && !slices.Contains(all, in) {
			all = append(all, in)
		}
	}
	return all
}

// announce serves the receivers side by side, so that one that hangs does not keep this digest from the others.
func (w *incidentWatcher) announce(ctx context.Context) error {
	var due []*notificationSender
	err := updateIncidents(ctx, w.db, func(t *tx, s *incidentState) error {
		now := w.clock(t)
		s.Prune(now)
		s.observePlansAndTeams(t, now)
		err := s.observeGroups(t, now)
		s.Combine(*cmp.Or(w.busy.Load(), &s.busy), now)
		due = w.subscribe(t, s)
		return err
	})
	if err != nil {
		return err
	}
	errs := make([]error, len(due))
	var sending sync.WaitGroup
	for i, receiver := range due {
		sending.Go(func() { errs[i] = receiver.send(ctx) })
	}
	sending.Wait()
	return errors.Join(errs...)
}

// subscribe gives each open incident its receivers, and returns those that may be sent something now.
func (w *incidentWatcher) subscribe(t *tx, s *incidentState) (due []*notificationSender) {
	entries := s.Entries()
	if len(entries) == 0 {
		return nil
	}
	var keys []string
	for _, receiver := range w.receivers {
		keys = append(keys, receiver.key)
	}
	records := loadSettings[notificationRecord](t, keys...)
	w.observeReceivers(t, s, records)
	entries = s.Entries()
	for _, receiver := range w.receivers {
		record := records[receiver.key]
		receiver.subscribe(&s.List, record)
		if !w.clock(t).Before(record.NextAt) && len(receiver.due(entries)) > 0 {
			due = append(due, receiver)
		}
	}
	return due
}

// observeReceivers keeps an incident for each webhook whose last delivery has failed.
func (w *incidentWatcher) observeReceivers(t *tx, s *incidentState, records map[string]notificationRecord) {
	raised := map[string]bool{}
	for _, receiver := range w.receivers {
		record := records[receiver.key]
		if record.Failure == "" || len(receiver.due(s.Entries())) == 0 {
			continue
		}
		in := incident.Incident{Kind: incident.WebhookFailing, Team: receiver.team, Owner: receiver.team, Sources: w.sourcesOf(t, receiver)}
		in.Text = joinPresent(" for team ", "Notifications", receiver.team) + " are not delivered: " + record.Failure
		key := incident.WebhookFailing + "/" + receiver.key
		raised[key] = true
		s.Raise(key, key, in, w.clock(t))
	}
	for key, e := range s.Open {
		if e.Kind == incident.WebhookFailing && !raised[key] {
			s.Clear(key, w.clock(t))
		}
	}
}

// sourcesOf returns the queues whose people rely on a receiver.
func (w *incidentWatcher) sourcesOf(t *tx, receiver *notificationSender) []incident.Source {
	var all []Source
	for _, known := range t.knownSources() {
		all = append(all, known.Source)
	}
	if watched := w.watched.Load(); watched != nil {
		for _, in := range *watched {
			all = append(all, Source(in))
		}
	}
	return incidentSources(slices.DeleteFunc(all, func(in Source) bool { return !receiver.hears(t.teamOf(in)) }))
}
