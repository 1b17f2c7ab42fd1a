package failures

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/internal/incident"
)

// incidentWatcher keeps the list of incidents up to date, and has its changes announced.
type incidentWatcher struct {
	db        database
	receivers []*notificationSender
	texts     *notificationTexts

	look     func(context.Context, []incident.Source) incident.Survey // may be nil
	troubled atomic.Pointer[[]incident.Source]                        // the queues of the open incidents

	// clock returns the time of a transaction.
	clock func(*tx) time.Time
}

// WatchQueues has the server announce stalled, braked, held and untaken queues. look should also ask about the queues
// that it is given. It is for holdfast serve. Call it before [Server.Run].
func (s *Server) WatchQueues(look func(ctx context.Context, troubled []incident.Source) incident.Survey) {
	s.incidents.look = look
}

// watchQueues is a task of its own, so that a broker that hangs delays no notification.
func (w *incidentWatcher) watchQueues(ctx context.Context) error {
	if w.look == nil {
		return nil
	}
	var troubled []incident.Source
	if known := w.troubled.Load(); known != nil {
		troubled = *known
	}
	seen := w.look(ctx, troubled)
	return updateIncidents(ctx, w.db, func(t *tx, s *incidentState) error {
		s.observeQueues(t, seen, w.clock(t))
		w.subscribe(t, s)
		return nil
	})
}

// announce serves the receivers side by side, so that one that hangs does not keep this digest from the others.
func (w *incidentWatcher) announce(ctx context.Context) error {
	var due []*notificationSender
	err := updateIncidents(ctx, w.db, func(t *tx, s *incidentState) error {
		now := w.clock(t)
		s.Prune(now)
		s.observePlansAndTeams(t, now)
		err := s.observeGroups(t, now)
		due = w.subscribe(t, s)
		w.rememberTroubled(s)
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
	for _, receiver := range w.receivers {
		record := records[receiver.key]
		receiver.subscribe(&s.List, record)
		if !w.clock(t).Before(record.NextAt) && len(receiver.due(entries)) > 0 {
			due = append(due, receiver)
		}
	}
	return due
}

func (w *incidentWatcher) rememberTroubled(s *incidentState) {
	const most = 200 // producers can make up the names of queues
	var troubled []incident.Source
	for _, e := range s.Entries() {
		for _, in := range e.Sources {
			if e.Kind != incident.Untaken && in.Queue != "" && len(troubled) < most && !slices.Contains(troubled, in) {
				troubled = append(troubled, in)
			}
		}
	}
	w.troubled.Store(&troubled)
}
