package failures

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/wait"
)

const (
	notifyPollInterval = 10 * time.Second
	notifyTimeout      = 15 * time.Second
	digestInterval     = time.Minute // also the sender's lease, so it must exceed notifyTimeout
	maxDigestEvents    = 20
)

// notificationRecord is what all servers know about one receiver. It has only ids: texts are made when they are sent.
type notificationRecord struct {
	Sent   map[string]time.Time
	NextAt time.Time
}

// notificationSender sends each notification to one of its receivers, once for all servers of a store.
type notificationSender struct {
	db               database
	name, consoleURL string
	logger           *slog.Logger

	// receivers are by team. The one for "" also gets the notifications of teams without their own.
	receivers map[string]Notifier
}

func newNotificationSenders(db database, c ServerConfig, logger *slog.Logger) []*notificationSender {
	all := []*notificationSender{{db, "log", c.ConsoleURL, logger, map[string]Notifier{"": logNotifier{logger}}}}
	hooks := map[string]Notifier{"": c.Notifier}
	if c.Policy != nil {
		for _, team := range c.Policy.Teams {
			hooks[team.Name] = team.Notifier
		}
	}
	maps.DeleteFunc(hooks, func(_ string, to Notifier) bool { return to == nil })
	if len(hooks) > 0 {
		all = append(all, &notificationSender{db, "webhook", c.ConsoleURL, logger, hooks})
	}
	return all
}

// SetDefaultConsoleURL sets where links lead without [ServerConfig].ConsoleURL. Call it before [Server.Run].
func (s *Server) SetDefaultConsoleURL(url string) {
	for _, sender := range s.senders {
		sender.consoleURL = cmp.Or(sender.consoleURL, url)
	}
}

// recordKey names the record of a receiver.
func (s *notificationSender) recordKey(receiver string) string {
	return strings.TrimSpace("notified " + s.name + " " + receiver)
}

func (s *notificationSender) update(ctx context.Context, receiver string, change func(*notificationRecord, time.Time)) error {
	return s.db.write(ctx, "recording notifications", func(t *tx) error {
		key := s.recordKey(receiver)
		r := loadSettings[notificationRecord](t, key)[key]
		if r.Sent == nil {
			r.Sent = map[string]time.Time{}
		}
		change(&r, t.now)
		t.saveSetting(key, r)
		return nil
	})
}

func (r notificationRecord) unsent(all []Notification, now time.Time) (due []Notification) {
	for _, n := range all {
		if at, sent := r.Sent[n.ID]; !now.Before(r.NextAt) && (!sent || now.Sub(at) > day) {
			due = append(due, n)
		}
	}
	return due
}

// findDue returns the notifications that are due, by receiver. It looks once for all of them.
func (s *notificationSender) findDue(ctx context.Context) (due map[string][]Notification, err error) {
	err = s.db.read(ctx, "looking for notifications", func(t *tx) error {
		due = map[string][]Notification{}
		if t.mirrored() {
			return nil
		}
		all, err := currentNotifications(t)
		var keys []string
		for _, n := range all {
			receiver := n.Team
			if s.receivers[receiver] == nil {
				receiver = ""
			}
			if due[receiver] == nil {
				keys = append(keys, s.recordKey(receiver))
			}
			due[receiver] = append(due[receiver], n)
		}
		records := loadSettings[notificationRecord](t, keys...)
		for receiver, some := range due {
			due[receiver] = records[s.recordKey(receiver)].unsent(some, t.now)
		}
		return err
	})
	return due, err
}

// send serves the receivers side by side, so that one that hangs does not keep this digest from the others.
func (s *notificationSender) send(ctx context.Context) error {
	due, err := s.findDue(ctx)
	if err != nil {
		return err
	}
	receivers := slices.Collect(maps.Keys(s.receivers))
	errs := make([]error, len(receivers))
	var sending sync.WaitGroup
	for i, receiver := range receivers {
		if len(due[receiver]) > 0 {
			sending.Go(func() { errs[i] = s.sendTo(ctx, receiver, due[receiver]) })
		}
	}
	sending.Wait()
	return errors.Join(errs...)
}

func (s *notificationSender) sendTo(ctx context.Context, receiver string, due []Notification) error {
	err := s.update(ctx, receiver, func(r *notificationRecord, now time.Time) {
		if due = r.unsent(due, now); len(due) > 0 {
			r.NextAt = now.Add(digestInterval)
		}
	})
	if err != nil || len(due) == 0 { // another server was faster
		return err
	}
	ctx, stop := wait.GracePeriod(ctx, shutdownGrace)
	defer stop()
	d, covered := s.digest(due)
	if err := s.addTitles(ctx, d.Events); err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, notifyTimeout)
	defer cancel()
	if err := s.receivers[receiver].Notify(limited, d); err != nil { // a chat that is down must not make serve unhealthy
		withTeam(s.logger, receiver).Warn("a notification was not delivered; trying again in a minute", "error", err)
		return nil
	}
	return s.update(ctx, receiver, func(r *notificationRecord, now time.Time) {
		maps.DeleteFunc(r.Sent, func(_ string, at time.Time) bool { return now.Sub(at) > day })
		for _, id := range covered {
			r.Sent[id] = now
		}
	})
}

func withTeam(logger *slog.Logger, team string) *slog.Logger {
	if team == "" {
		return logger
	}
	return logger.With("team", team)
}

func (s *notificationSender) addTitles(ctx context.Context, events []Notification) error {
	return s.db.read(ctx, "reading titles", func(t *tx) error {
		for i, n := range events {
			if n.Group != "" {
				t.asTeam(n.Team, func() { events[i].Text += ": " + notifiedTitle(t, n.Group) })
			}
		}
		return nil
	})
}

// digest names each group once for each team, and returns the ids that it covers. The others stay due.
func (s *notificationSender) digest(due []Notification) (d Digest, covered []string) {
	included := map[[2]string]bool{}
	for _, n := range takingTurns(due) {
		subject := [2]string{cmp.Or(n.Group, n.ID), n.Team}
		if n.Link = strings.TrimSuffix(s.consoleURL, "/") + "/" + n.Link; s.consoleURL == "" {
			n.Link = ""
		}
		switch _, seen := included[subject]; {
		case seen:
		case len(d.Events) == maxDigestEvents:
			included[subject] = false
			d.More++
		default:
			included[subject] = true
			d.Events = append(d.Events, n)
		}
		if included[subject] {
			covered = append(covered, n.ID)
		}
	}
	return d, covered
}

// takingTurns puts the first notification of each team first, so that no team waits behind another's flood.
func takingTurns(due []Notification) []Notification {
	counts, turns := map[string]int{}, map[string]int{}
	for _, n := range due {
		counts[n.Team]++
		turns[n.ID] = counts[n.Team]
	}
	return slices.SortedStableFunc(slices.Values(due), func(a, b Notification) int { return cmp.Compare(turns[a.ID], turns[b.ID]) })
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
