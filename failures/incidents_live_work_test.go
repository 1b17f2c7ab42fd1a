package failures_test

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// seeNamedFailed shows a queue of which only the name suggests failures.
func (s *incidentSite) seeNamedFailed(messages int64, onlyWatched bool) {
	s.seen.Listings = []incident.Listing{{
		Broker: "main", Complete: true, OnlyWatched: onlyWatched,
		Untaken: []incident.FailureQueue{{Queue: "orders.failed", Source: "orders", Messages: messages, MayBeLive: true}},
	}}
}

// wantGuess checks that a notification has each of the texts, and does not state that any message has failed.
func (s *incidentSite) wantGuess(n failures.Notification, texts ...string) {
	s.Helper()
	for _, want := range texts {
		if !strings.Contains(n.Text, want) {
			s.Errorf("%q lacks %q", n.Text, want)
		}
	}
	for _, claim := range []string{"failed message", "dead letter", "replay them", "Add it to the file"} {
		if strings.Contains(n.Text, claim) {
			s.Errorf("%q says %q", n.Text, claim)
		}
	}
}

func TestIncident_of_a_queue_named_failed_alarms_as_a_guess(t *testing.T) {
	s := newIncidentSite(t)
	s.seeNamedFailed(9, true)
	s.flow(func() {})
	s.wantGuess(s.heard(&s.hook, "found")[0], "9 messages in a queue whose name suggests failures")
	s.seeNamedFailed(24, true)
	s.flow(func() {})
	events := s.heard(&s.hook, "untaken", "over")
	s.wantGuess(events[0], "POSSIBLE DEAD LETTERS", "15 new messages", "The name orders.failed suggests failures", "under ignore")
	s.wantGuess(events[1], "24 still wait in orders.failed")
}

func TestIncident_of_an_untaken_queue_ends_with_what_is_known(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*incident.Listing)
		want   string
	}{
		"it is empty":          {func(l *incident.Listing) { l.Untaken[0].Messages = 0 }, "The queue is empty"},
		"it is not listed":     {func(l *incident.Listing) { l.Untaken = nil }, "Its messages may still be there"},
		"serve has refused it": {func(l *incident.Listing) { l.Untaken, l.Refused = nil, []string{"orders.failed"} }, "has refused to take"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newIncidentSite(t)
			s.seeNamedFailed(9, false)
			s.flow(func() {})
			s.wantGuess(s.heard(&s.hook, "untaken")[0], "POSSIBLE DEAD LETTERS", "has 9 messages, and its name suggests failures", "under dead_letters")
			c.change(&s.seen.Listings[0])
			s.flow(func() {})
			over := s.heard(&s.hook, "over")[0]
			s.wantGuess(over, c.want)
			if strings.Contains(over.Text, "store takes it") {
				t.Error(over.Text)
			}
		})
	}
}

func TestIncident_of_an_untaken_queue_does_not_advise_what_serve_has_refused(t *testing.T) {
	s := newIncidentSite(t)
	s.seeNamedFailed(9, false)
	s.seen.Listings[0].Refused = []string{"orders.failed"}
	s.flow(func() {})
	alarm := s.heard(&s.hook, "untaken")[0]
	s.wantGuess(alarm, "no record of a failure", "under ignore", "under unchecked_dead_letters")
	if strings.Contains(alarm.Text, "under dead_letters") {
		t.Error(alarm.Text)
	}
}

func TestIncident_of_dead_letters_says_what_its_second_number_counts(t *testing.T) {
	s := newIncidentSite(t)
	s.seeDeadLetters("orders", 7)
	s.flow(func() {})
	s.heard(&s.hook, "found")
	s.seeDeadLetters("orders", 14)
	s.flow(func() {})
	if alarm := s.heard(&s.hook, "untaken", "over")[0]; !strings.Contains(alarm.Text, "With older ones, there are now 14 in dead") {
		t.Error(alarm.Text)
	}
}

func TestCountHeld_says_what_to_check_if_no_server_offers_to_read_a_hold(t *testing.T) {
	s := newIncidentSite(t)
	s.see(0, 1, 3)
	s.look()
	held, err := s.store.Plans.CountHeld(t.Context(), "queue:orders")
	if err != nil || len(held.LeftOut) != 1 {
		t.Fatalf("%+v, %v", held, err)
	}
	if why := held.LeftOut[0].Why; !strings.Contains(why, "can write to the database") || strings.Contains(why, "migrate") {
		t.Error(why)
	}
}
