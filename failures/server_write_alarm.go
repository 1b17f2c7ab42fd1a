package failures

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/periodic"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/store"
)

// Each ordinary notification is recorded in the store before it is sent. So a full disk or an absent database would
// silence a server just when its own trouble needs a person. This file has the one alarm that needs no database.

// writeCheckInterval is how often a server asks its tasks whether they can write.
const writeCheckInterval = heartbeatInterval

// WriteError returns why the server cannot write to its database now, or nil. It does not block. The text may hold a
// password, so mask it before you show it.
func (s *Server) WriteError() error {
	failing := s.tasks.Failing()
	for _, t := range []task{taskOpenStore, taskHeartbeat, taskAnnounce, taskWatchQueues} {
		if err := failing[t]; err != nil && !errors.Is(err, periodic.ErrStarting) {
			return err
		}
	}
	for t, err := range failing { // A full disk may still take the small writes of the tasks above.
		if errors.Is(err, store.ErrFull) && !t.usesOtherDatabase {
			return err
		}
	}
	return s.hangError()
}

// writeAlarm tells people that a server cannot write, and later that it can again. All that it knows is in memory, so
// each server of a store sends its own.
type writeAlarm struct {
	outage    *incident.WriteOutage
	receivers []*notificationSender
	texts     *notificationTexts
	retryAt   map[string]time.Time // by the key of a receiver that has refused a notification
}

func newWriteAlarm(w *incidentWatcher) *writeAlarm {
	host, _ := os.Hostname() // the alarm does without it
	return &writeAlarm{
		outage:    &incident.WriteOutage{Host: sanitize(host, maxName)},
		receivers: writeAlarmReceivers(w.receivers),
		texts:     w.texts,
		retryAt:   map[string]time.Time{},
	}
}

// writeAlarmReceivers returns who gets the alarm: the log and the common webhook. If only teams have webhooks, it
// returns theirs too, because otherwise nobody would hear.
func writeAlarmReceivers(all []*notificationSender) []*notificationSender {
	common := slices.DeleteFunc(slices.Clone(all), func(r *notificationSender) bool { return r.team != "" })
	hasWebhook := slices.ContainsFunc(common, func(r *notificationSender) bool { return r.key == receiverKey("webhook", "") })
	if hasWebhook {
		return common
	}
	return all
}

// watchWrites runs the alarm until ctx ends.
func (s *Server) watchWrites(ctx context.Context) {
	for wait.Sleep(ctx, writeCheckInterval) {
		s.checkWrites(ctx, time.Now())
	}
}

func (s *Server) checkWrites(ctx context.Context, now time.Time) {
	err := s.WriteError()
	isOpening := s.tasks.ErrorOf(taskOpenStore) != nil
	// A server that has not tried to write yet has no error either. That must not end its predecessor's alarm.
	if err != nil || !isOpening {
		s.writeAlarm.outage.Observe(err, now)
	}
	s.writeAlarm.announce(ctx, now)
}

// announce sends each receiver what is due. They are served in parallel, so that one that hangs does not delay the
// others.
func (a *writeAlarm) announce(ctx context.Context, now time.Time) {
	due := make([][]announcement, len(a.receivers))
	delivered := make([][]announcement, len(a.receivers))
	var sending sync.WaitGroup
	for i, receiver := range a.receivers {
		due[i] = a.due(receiver, now)
		if len(due[i]) > 0 {
			sending.Go(func() { delivered[i], _ = receiver.deliver(ctx, due[i], a.digest(due[i])) }) // it logs a failure
		}
	}
	sending.Wait()
	for i, receiver := range a.receivers {
		for _, sent := range delivered[i] {
			sent.entry.Tell(receiver.key, sent.Told) // records in the incident what this receiver has been told
		}
		if len(delivered[i]) < len(due[i]) {
			a.retryAt[receiver.key] = now.Add(digestInterval)
		}
	}
}

// due subscribes a receiver to the alarm, and returns what it has not been sent yet. After a failed delivery, it
// returns nothing for a while.
func (a *writeAlarm) due(receiver *notificationSender, now time.Time) (due []announcement) {
	a.outage.Subscribe(receiver.key)
	if now.Before(a.retryAt[receiver.key]) {
		return nil
	}
	for _, e := range a.outage.Entries() {
		for _, change := range e.Due(receiver.key) {
			due = append(due, announcement{change, e})
		}
	}
	return due[:min(len(due), maxDigestEvents)]
}

func (a *writeAlarm) digest(due []announcement) (d Digest) {
	for _, item := range due {
		d.Events = append(d.Events, a.texts.notification(item, incident.MainError{}, ""))
	}
	return d
}
