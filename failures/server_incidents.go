package failures

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// incidentWatcher keeps the list of incidents up to date (see incidents.go), and has its changes announced. It has two
// tasks. [incidentWatcher.watchQueues] polls the brokers. [incidentWatcher.announce] checks groups, plans and teams in
// the store, and sends the notifications.
type incidentWatcher struct {
	db        database
	receivers []*notificationSender
	texts     *notificationTexts

	pollBrokers func(context.Context, []incident.Source) incident.Survey // from [Server.WatchQueues]; may be nil
	pace        *pollPace
	mirror      *Mirror // from [Server.NewMirror]; may be nil

	// watchQueues stores these. Each is nil until then.
	sourcesWithFailures atomic.Pointer[[]incident.Source]        // see [sourcesOfFailures]
	watched             atomic.Pointer[[]incident.Source]        // the queues that have a state
	busy                atomic.Pointer[map[incident.Source]bool] // whether each one's consumers have had messages lately
	alarms              atomic.Pointer[judgedQueues]

	// clock returns the time of a transaction. Tests replace it.
	clock func(*tx) time.Time
}

// newIncidentWatcher returns a watcher with its receivers. The log gets all incidents, a team's webhook those of its
// team, and the common webhook the rest.
func newIncidentWatcher(db database, c ServerConfig, brokers map[string]*Broker, logger *slog.Logger) *incidentWatcher {
	w := &incidentWatcher{
		db:    db,
		pace:  newPollPace(),
		texts: &notificationTexts{db: db, brokers: brokers, site: c.Site, consoleURL: c.ConsoleURL},
		clock: func(t *tx) time.Time { return t.Now },
	}
	// hears reports whether the receiver gets the incidents of a team.
	add := func(name, team string, to Notifier, hears func(string) bool) {
		if to != nil {
			w.receivers = append(w.receivers, &notificationSender{
				watcher: w, key: receiverKey(name, team), team: team, to: to, coversTeam: hears, logger: withTeam(logger, team),
			})
		}
	}
	hasOwnWebhook := map[string]bool{}
	add("log", "", logNotifier{logger}, func(string) bool { return true })
	add("webhook", "", c.Notifier, func(team string) bool { return !hasOwnWebhook[team] })
	for _, team := range cmp.Or(c.Policy, &Policy{}).Teams {
		hasOwnWebhook[team.Name] = team.Notifier != nil
		add("webhook", team.Name, team.Notifier, func(name string) bool { return name == team.Name })
	}
	return w
}

// WatchQueues has the server follow and announce the states of queues. The server calls the function look to poll the
// brokers. troubled has the queues that have had failures, which look should ask about in addition to its own. Only
// holdfast serve and the demo are meant to call WatchQueues, before [Server.Run].
func (s *Server) WatchQueues(look func(ctx context.Context, troubled []incident.Source) incident.Survey) {
	s.incidents.pollBrokers = look
}

// judgedQueues is the result of [Server.Alarms], with the time at which the queues were judged.
type judgedQueues struct {
	at    time.Time
	kinds map[incident.Source]string
}

// Alarms has an entry for each queue with a state: the kind of its announced incident, or "". It is empty while the
// server cannot judge them. It does not block. Only holdfast serve is meant to call it.
func (s *Server) Alarms() map[incident.Source]string {
	judged := s.incidents.alarms.Load()
	if judged == nil || time.Since(judged.at) > unwatchedAfter {
		return nil
	}
	return judged.kinds
}

// storeAlarms stores the result for [Server.Alarms].
func (w *incidentWatcher) storeAlarms(list *incident.List, sources sourceRecords) {
	kinds := list.Alarms()
	for source := range sources {
		if _, hasAlarm := kinds[source]; !hasAlarm {
			kinds[source] = ""
		}
	}
	w.alarms.Store(&judgedQueues{time.Now(), kinds})
}

// watchQueues polls the brokers, records the result, and updates the incidents of the queues. It is a task of its own,
// so that a broker that hangs delays no notification.
func (w *incidentWatcher) watchQueues(ctx context.Context) error {
	if w.pollBrokers == nil {
		return nil
	}
	if w.sourcesWithFailures.Load() == nil { // before the first poll, find out which queues to ask about
		if _, _, err := w.record(ctx, nil); err != nil {
			return err
		}
	}
	survey := w.pollBrokers(ctx, *w.sourcesWithFailures.Load())
	w.texts.hosts.Store(&survey.Hosts)
	sources, isFirst, err := w.record(ctx, &survey)
	if err != nil {
		return err
	}
	unwatched := sources.dropUnwatched()
	var questions []incident.Question
	err = updateIncidents(ctx, w.db, func(t *tx, s *incidentState) error {
		for _, source := range unwatched {
			s.Withdraw(source, w.clock(t))
		}
		if isFirst {
			s.NoteFirstLook(w.clock(t)) // starts the wait for the report on what the first polls find
		}
		s.observeQueues(t, survey, sources, w.clock(t))
		w.busy.Store(&s.busy)
		w.storeAlarms(&s.List, sources)
		w.subscribe(t, s)
		// These name the queues whose errors should be read, to tell whether an open alarm hides another bug.
		questions = s.Questions(w.clock(t))
		return nil
	})
	if err != nil {
		return err
	}
	return w.answerQuestions(ctx, questions)
}

// record adds a poll to the stored records of the source queues, and returns those. It also notes which queues the next
// poll must ask about. If seen is nil, there was no poll, and it stores nothing. isFirst says that this is the first
// poll that any broker has answered.
func (w *incidentWatcher) record(ctx context.Context, seen *incident.Survey) (sources sourceRecords, isFirst bool, err error) {
	plansOnCopy := w.plansOnCopy(ctx)
	err = w.db.writeWithLock(ctx, failuredb.LockSources, "recording the states of queues", func(t *tx) error {
		now := w.clock(t)
		sources = loadSources(t, now)
		if seen != nil {
			hadAnswers := sources.haveAnswers()
			minutes := sources.observe(t, *seen, plansOnCopy, now)
			sources.save(t, minutes, now)
			isFirst = !hadAnswers && sources.haveAnswers()
		}
		w.sourcesWithFailures.Store(new(sourcesOfFailures(t)))
		w.watched.Store(new(slices.SortedFunc(maps.Keys(sources), compareSources)))
		return nil
	})
	return sources, isFirst, err
}

// sourcesOfFailures returns the source queues whose failures have reached the store through a queue that a server
// drains now.
func sourcesOfFailures(t *tx) (all []incident.Source) {
	const most = 200 // the names come from messages, so a producer can make up any number
	drained := map[int64]bool{}
	for _, p := range loadDrainedQueues(t) {
		drained[p.id] = p.Drained
	}
	for _, known := range t.knownSources() {
		source := incident.Source(known.Source)
		if !drained[known.place] || source.Queue == "" {
			continue
		}
		if len(all) < most && !slices.Contains(all, source) {
			all = append(all, source)
		}
	}
	return all
}

// announce updates the incidents that come from the store, and sends each receiver what is due. The receivers are
// served in parallel, so that one that hangs does not keep this digest from the others.
func (w *incidentWatcher) announce(ctx context.Context) error {
	var due []*notificationSender
	err := updateIncidents(ctx, w.db, func(t *tx, s *incidentState) error {
		now := w.clock(t)
		s.Prune(now)
		s.observePlansAndTeams(t, now)
		err := s.observeGroups(t, now)
		// Decide which incidents are announced as part of another. That needs the busy queues of the last poll. Before
		// the first poll w.busy is nil, and the empty s.busy is used.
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
	entries = s.Entries() // observeReceivers may have changed them
	for _, receiver := range w.receivers {
		record := records[receiver.key]
		receiver.subscribe(&s.List, record)
		if !w.clock(t).Before(record.NextAt) && len(receiver.due(entries)) > 0 {
			due = append(due, receiver)
		}
	}
	return due
}

// observeReceivers keeps an incident open for each receiver whose last delivery has failed, while it still has
// notifications due.
func (w *incidentWatcher) observeReceivers(t *tx, s *incidentState, records map[string]notificationRecord) {
	raised := map[string]bool{}
	for _, receiver := range w.receivers {
		record := records[receiver.key]
		if record.Failure == "" || len(receiver.due(s.Entries())) == 0 {
			continue
		}
		failing := incident.Incident{Kind: incident.WebhookFailing, Team: receiver.team, Owner: receiver.team, Sources: w.sourcesOf(t, receiver)}
		failing.Text = joinPresent(" for team ", "Notifications", receiver.team) + " are not delivered: " + record.Failure
		key := incident.WebhookFailing + "/" + receiver.key
		raised[key] = true
		s.Raise(key, key, failing, w.clock(t))
	}
	for key, e := range s.Open {
		if e.Kind == incident.WebhookFailing && !raised[key] {
			s.Clear(key, w.clock(t))
		}
	}
}

// sourcesOf returns the known queues whose incidents go to a receiver.
func (w *incidentWatcher) sourcesOf(t *tx, receiver *notificationSender) []incident.Source {
	var all []Source
	for _, known := range t.knownSources() {
		all = append(all, known.Source)
	}
	if watched := w.watched.Load(); watched != nil {
		for _, source := range *watched {
			all = append(all, Source(source))
		}
	}
	return incidentSources(slices.DeleteFunc(all, func(source Source) bool { return !receiver.coversTeam(t.teamOf(source)) }))
}

// SetDefaultConsoleURL sets where links lead without [ServerConfig].ConsoleURL. Call it before [Server.Run].
func (s *Server) SetDefaultConsoleURL(url string) {
	s.incidents.texts.consoleURL = cmp.Or(s.incidents.texts.consoleURL, url)
}
