package failures

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/incident"
)

const (
	notifyPollInterval = 10 * time.Second
	queuePollInterval  = 15 * time.Second
	notifyTimeout      = 15 * time.Second
	digestInterval     = time.Minute // also the sender's lease, so it must exceed notifyTimeout
	maxDigestEvents    = 20
)

// notificationRecord is what all servers know about one receiver. Sent has the events of the last day, for servers of an
// earlier release, which know no list of incidents.
type notificationRecord struct {
	Sent    map[string]time.Time
	NextAt  time.Time
	Failure string `json:",omitempty"` // of the last delivery
}

// notificationSender announces incidents to one receiver, once for all servers of a store.
type notificationSender struct {
	watcher *incidentWatcher
	key     string // of its record
	team    string // empty unless it is a team's own
	to      Notifier
	hears   func(team string) bool
	logger  *slog.Logger
}

func receiverKey(name, team string) string {
	return failuredb.PrefixNotified + joinPresent(" ", name, team)
}

func newIncidentWatcher(db database, c ServerConfig, brokers map[string]*Broker, logger *slog.Logger) *incidentWatcher {
	w := &incidentWatcher{db: db, texts: &notificationTexts{db: db, brokers: brokers, site: c.Site, consoleURL: c.ConsoleURL}, clock: func(t *tx) time.Time { return t.Now }}
	add := func(name, team string, to Notifier, hears func(string) bool) {
		if to != nil {
			w.receivers = append(w.receivers, &notificationSender{watcher: w, key: receiverKey(name, team), team: team, to: to, hears: hears, logger: withTeam(logger, team)})
		}
	}
	hasOwn := map[string]bool{}
	add("log", "", logNotifier{logger}, func(string) bool { return true })
	add("webhook", "", c.Notifier, func(team string) bool { return !hasOwn[team] })
	for _, team := range cmp.Or(c.Policy, &Policy{}).Teams {
		hasOwn[team.Name] = team.Notifier != nil
		add("webhook", team.Name, team.Notifier, func(name string) bool { return name == team.Name })
	}
	return w
}

// SetDefaultConsoleURL sets where links lead without [ServerConfig].ConsoleURL. Call it before [Server.Run].
func (s *Server) SetDefaultConsoleURL(url string) {
	s.incidents.texts.consoleURL = cmp.Or(s.incidents.texts.consoleURL, url)
}

// concerns sends the failure of a team's webhook to the common one, and never to itself.
func (s *notificationSender) concerns(e *incident.Entry) bool {
	if e.Kind == incident.WebhookFailing {
		return s.team == "" && e.Key != incident.WebhookFailing+"/"+s.key
	}
	return s.hears(e.Team)
}

// subscribe adds the receiver to its open incidents. What a server of an earlier release has sent counts as told.
func (s *notificationSender) subscribe(l *incident.List, r notificationRecord) {
	for key, e := range l.Open {
		told := e.Told[s.key]
		if !s.concerns(e) || told.Event == e.Event {
			continue
		}
		_, sent := r.Sent[e.Event]
		if sent && !slices.ContainsFunc(l.Ended, func(earlier *incident.Entry) bool { return earlier.Key == key }) {
			told = incident.Told{Event: e.Event, Count: e.Count}
		}
		e.Tell(s.key, told)
	}
}

// announcement is a change of an incident.
type announcement struct {
	incident.Change
	of *incident.Entry
}

// due gives a receiver that has lost a queue to another team only the end of what it has heard.
func (s *notificationSender) due(entries []*incident.Entry) (due []announcement) {
	for _, e := range entries {
		for _, change := range e.Due(s.key) {
			if s.concerns(e) || change.Told.Over && e.Told[s.key].Event != "" {
				due = append(due, announcement{change, e})
			}
		}
	}
	return due
}

func (s *notificationSender) update(ctx context.Context, change func(*incident.List, *notificationRecord, time.Time)) error {
	return s.watcher.db.write(ctx, "recording notifications", func(t *tx) error {
		state := loadIncidents(t)
		r := loadSettings[notificationRecord](t, s.key)[s.key]
		if r.Sent == nil {
			r.Sent = map[string]time.Time{}
		}
		change(&state.List, &r, s.watcher.clock(t))
		t.SaveSetting(s.key, r)
		state.save(t)
		return nil
	})
}

// claim returns what is due, and keeps the other servers from sending it.
func (s *notificationSender) claim(ctx context.Context) (due []announcement, err error) {
	err = s.update(ctx, func(l *incident.List, r *notificationRecord, now time.Time) {
		due = nil
		if !now.Before(r.NextAt) {
			due = takingTurns(s.due(l.Entries()))
		}
		if len(due) > 0 {
			r.NextAt = now.Add(digestInterval)
		}
	})
	return due, err
}

// send delivers one digest. What does not fit stays due.
func (s *notificationSender) send(ctx context.Context) error {
	due, err := s.claim(ctx)
	if err != nil || len(due) == 0 { // another server was faster
		return err
	}
	ctx, stop := wait.GracePeriod(ctx, shutdownGrace)
	defer stop()
	included := due[:min(len(due), maxDigestEvents)]
	events, titles, err := s.watcher.texts.notifications(ctx, included)
	if err != nil {
		return err
	}
	delivered, failure := s.deliver(ctx, included, Digest{Events: events, More: len(due) - len(included)})
	return s.recordSent(ctx, delivered, titles, failure)
}

// deliver gives the receiver the digest of some announcements, and returns those that have arrived. If one has not,
// failure says why, in words that may be stored.
func (s *notificationSender) deliver(ctx context.Context, due []announcement, d Digest) (delivered []announcement, failure string) {
	ctx, cancel := context.WithTimeout(ctx, notifyTimeout)
	defer cancel()
	err := s.to.Notify(ctx, d)
	if err == nil {
		return due, ""
	}
	// A chat that is down must not make serve unhealthy.
	s.logger.Warn("a notification was not delivered; trying again in a minute", "error", err)
	refusal, printable := errors.AsType[*incident.DeliveryError](err)
	if !printable {
		return nil, "the log of serve says why"
	}
	isMissing := func(a announcement) bool { return !slices.Contains(refusal.Delivered, a.ID) }
	return slices.DeleteFunc(slices.Clone(due), isMissing), refusal.Error()
}

func (s *notificationSender) recordSent(ctx context.Context, sent []announcement, titles map[string]string, failure string) error {
	return s.update(ctx, func(l *incident.List, r *notificationRecord, now time.Time) {
		r.Failure = failure
		maps.DeleteFunc(r.Sent, func(_ string, at time.Time) bool { return now.Sub(at) > day })
		byID := map[string]*incident.Entry{}
		for _, e := range l.Entries() {
			byID[e.ID()] = e
		}
		for _, a := range sent {
			if e := byID[a.of.ID()]; e != nil {
				delete(r.Sent, e.Told[s.key].Event)
				e.Tell(s.key, a.Told)
				e.NoteNamed(titles[a.ID])
			}
			if !a.Told.Over && !a.of.OfQueue() && a.of.Kind != incident.WebhookFailing {
				r.Sent[a.Told.Event] = now
			}
		}
	})
}

func withTeam(logger *slog.Logger, team string) *slog.Logger {
	if team == "" {
		return logger
	}
	return logger.With("team", team)
}

// takingTurns puts the first notification of each team first, so that no team waits behind another's flood.
func takingTurns(due []announcement) []announcement {
	counts, turns := map[string]int{}, map[announcement]int{}
	for _, a := range due {
		counts[a.of.Team]++
		turns[a] = counts[a.of.Team]
	}
	return slices.SortedStableFunc(slices.Values(due), func(a, b announcement) int { return cmp.Compare(turns[a], turns[b]) })
}

type logNotifier struct{ logger *slog.Logger }

func (l logNotifier) Notify(_ context.Context, d Digest) error {
	for _, n := range d.Events {
		withTeam(l.logger, n.Team).Info("holdfast: notification", "kind", n.Kind, "text", n.Text, "owner", n.Owner, "link", n.Link)
	}
	if d.More > 0 {
		l.logger.Info("holdfast: more notifications", "count", d.More)
	}
	return nil
}
