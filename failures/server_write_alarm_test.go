package failures_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/store"
)

var errNoDatabase = fmt.Errorf("%w: cannot connect to postgres://app:hunter2@db/failures,\n\tor with password=hunter2", store.ErrUnreachable)

// writeSite follows one server through the minutes of an outage.
type writeSite struct {
	*incidentSite
	running *failures.Server
	now     time.Time
}

func newWriteSite(t *testing.T) *writeSite {
	s := &writeSite{incidentSite: newIncidentSite(t), now: time.Now()}
	s.running = s.server()
	return s
}

// pass lets some time go by in which each write ends with err.
func (s *writeSite) pass(d time.Duration, err error) {
	for end := s.now.Add(d); s.now.Before(end); s.now = s.now.Add(2 * time.Second) {
		s.running.CheckWritesAt(s.Context(), s.now, err)
	}
}

func TestWriteAlarm_comes_once_after_a_minute_with_its_cause_and_its_over(t *testing.T) {
	s := newWriteSite(t)
	s.pass(50*time.Second, errNoDatabase)
	s.pass(time.Minute, nil)
	s.pass(50*time.Second, errNoDatabase)
	s.heard(&s.hook)

	s.pass(time.Hour, errNoDatabase)
	alarm := s.heard(&s.hook, "cannot_write")[0]
	hasCause := strings.HasPrefix(alarm.Text, "CANNOT WRITE production: Serve") && strings.Contains(alarm.Text, "cannot connect to postgres://app:")
	if !hasCause || strings.Contains(alarm.Text, "hunter2") {
		t.Errorf("the text is %q", alarm.Text)
	}
	s.pass(time.Hour, nil)
	if over := s.heard(&s.hook, "over")[0]; over.Incident != alarm.Incident {
		t.Errorf("%s does not end %s", over.Incident, alarm.Incident)
	}
	s.pass(2*time.Minute, errNoDatabase)
	if again := s.heard(&s.hook, "cannot_write")[0]; again.Incident == alarm.Incident || again.ID == alarm.ID {
		t.Errorf("%+v is no new incident", again)
	}
	s.heard(&s.ofHR)
}

func TestWriteAlarm_is_neither_prevented_nor_ended_by_a_write_now_and_then(t *testing.T) {
	s := newWriteSite(t)
	for range 20 {
		s.pass(20*time.Second, store.ErrFull)
		s.pass(10*time.Second, nil)
	}
	s.heard(&s.hook, "cannot_write")
}

func TestWriteAlarm_reaches_a_receiver_that_was_down_in_order(t *testing.T) {
	s := newWriteSite(t)
	s.hook.down = true
	for range 2 {
		s.pass(5*time.Minute, store.ErrFull)
		s.pass(5*time.Minute, nil)
	}
	s.hook.down = false
	s.pass(5*time.Minute, nil)
	s.heard(&s.hook, "cannot_write", "over", "cannot_write", "over")
}

func TestWriteAlarm_outlasts_a_reload(t *testing.T) {
	s := newWriteSite(t)
	s.pass(2*time.Minute, store.ErrFull)
	s.heard(&s.hook, "cannot_write")
	previous := s.running
	s.running = s.server()
	s.running.TakeOverFrom(previous)
	for range 3 {
		s.now = s.now.Add(time.Minute)
		s.running.CheckWritesWhileOpeningAt(t.Context(), s.now)
	}
	s.pass(2*time.Minute, store.ErrFull)
	s.heard(&s.hook)
	s.pass(time.Minute, nil)
	s.heard(&s.hook, "over")
}

func TestWriteAlarm_goes_to_the_teams_if_there_is_no_common_webhook(t *testing.T) {
	s := newWriteSite(t)
	var err error
	s.running, err = failures.NewServer(s.store, failures.ServerConfig{Policy: &s.policy, Logger: slog.New(slog.DiscardHandler)})
	check(err)
	s.pass(2*time.Minute, store.ErrFull)
	s.pass(time.Minute, nil)
	s.heard(&s.ofHR, "cannot_write", "over")
}
