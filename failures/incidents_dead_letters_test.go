package failures_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// seeDeadLetters shows a watched dead-letter queue of source.
func (s *incidentSite) seeDeadLetters(source string, messages int64, sharedBy ...string) {
	s.seen.Listings = []incident.Listing{{
		Broker: "main", Complete: true, OnlyWatched: true, Sources: map[string][]string{"dead": sharedBy},
		Untaken: []incident.FailureQueue{{Queue: "dead", Source: source, Messages: messages}},
	}}
}

// flow lets nine minutes pass, in which a wave of dead letters ends.
func (s *incidentSite) flow(each func()) {
	s.totals.Unsettled = 0
	for range 3 {
		s.work(100, 0, each)
	}
}

func (s *incidentSite) getStuck(each func()) {
	s.work(10, 0, each)
	s.heard(&s.hook, "found")
	s.totals.Unsettled = 6
	s.work(0, 0, each)
	if alarm := s.heard(&s.hook, "stuck")[0]; !strings.Contains(alarm.Text, `choose "Allow it"`) {
		s.Error(alarm.Text)
	}
}

func TestIncident_of_dead_letters_needs_new_ones_and_comes_with_each_wave(t *testing.T) {
	s := newIncidentSite(t)
	s.seen.Hosts = map[string]string{"main": "rabbit.example.com"}
	s.seeDeadLetters("orders", 200)
	s.flow(func() {})
	s.heard(&s.hook, "found")
	for _, messages := range []int64{205, 279} {
		s.seeDeadLetters("orders", messages)
		s.flow(func() {})
	}
	events := s.heard(&s.hook, "untaken", "over", "untaken", "over")
	for i, want := range []string{"orders on rabbit.example.com: 5 new dead letters", "205 still wait in dead", "74 new", "279 still wait"} {
		if !strings.Contains(events[i].Text, want) || events[i].Queue != "orders" {
			t.Errorf("want %q: %+v", want, events[i])
		}
	}
}

func TestIncident_of_dead_letters_counts_a_queue_that_came_with_them(t *testing.T) {
	for complete, want := range map[bool][]string{true: {"untaken", "over"}, false: nil} {
		t.Run("", func(t *testing.T) {
			s := newIncidentSite(t)
			s.seen.Listings = []incident.Listing{{Broker: "main", Complete: complete, OnlyWatched: true}}
			s.work(100, 0, func() {})
			s.seeDeadLetters("orders", 25)
			s.flow(func() {})
			s.hook.events = slices.DeleteFunc(s.hook.events, func(n failures.Notification) bool { return n.Kind == "found" })
			s.heard(&s.hook, want...)
		})
	}
}

func TestIncident_of_dead_letters_is_announced_during_an_alarm_that_never_named_them(t *testing.T) {
	s := newIncidentSite(t)
	s.seeDeadLetters("orders", 200)
	s.getStuck(func() {})
	s.seeDeadLetters("orders", 206)
	s.work(0, 0, func() {})
	if alarm := s.heard(&s.hook, "untaken")[0]; !strings.Contains(alarm.Text, "6 new dead letters") {
		t.Error(alarm.Text)
	}
	s.flow(func() {})
	if over := s.heard(&s.hook, "over")[0]; !strings.Contains(over.Text, "206 still wait") {
		t.Error(over.Text)
	}
}

func TestIncident_of_a_backlog_that_became_shared_dead_letters_ends_without_an_all_clear(t *testing.T) {
	for name, c := range map[string]struct {
		sharedBy []string
		messages int64
		want     string
	}{
		"a shared queue":   {[]string{"mail", "orders"}, 206, "dead got new dead letters"},
		"that of others":   {[]string{"mail", "bills"}, 206, "has caught up"},
		"only old letters": {[]string{"mail", "orders"}, 200, "has caught up"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newIncidentSite(t)
			alsoDead := func() {
				s.seen.Queues = append(s.seen.Queues, incident.Queue{Source: incident.Source{Broker: "main", Queue: "dead"}, KeepsDeadLetters: true})
			}
			s.seeDeadLetters("dead", 200, c.sharedBy...)
			s.getStuck(alsoDead)
			s.seeDeadLetters("dead", c.messages, c.sharedBy...)
			s.flow(alsoDead)
			texts := map[string]string{}
			for _, n := range s.hook.events {
				texts[n.Queue+" "+n.Kind] = n.Text
			}
			if !strings.Contains(texts["orders over"], c.want) || (texts["dead untaken"] != "") != (c.messages > 200) {
				t.Errorf("want an end with %q, got %q", c.want, texts)
			}
		})
	}
}

func TestIncident_of_a_second_wave_in_a_stored_group_has_its_error_unless_that_is_muted(t *testing.T) {
	s := newIncidentSite(t)
	s.fail(1, "no rate")
	s.flow(func() {})
	s.heard(&s.hook, "new")
	s.fail(5, "no rate")
	s.flow(func() {})
	if alarm := s.heard(&s.hook, "untaken", "over")[0]; !strings.Contains(alarm.Text, "no rate | 5 new dead letters") {
		t.Error(alarm.Text)
	}
	check(s.store.Groups.Annotate(t.Context(), s.group().ID, failures.Annotation{Mute: new(time.Hour)}, onCall))
	s.fail(5, "no rate")
	s.flow(func() {})
	s.heard(&s.hook)
}

func TestIncident_of_a_failing_queue_announces_another_main_error_once(t *testing.T) {
	s := newIncidentSite(t)
	s.work(600, 0, func() {})
	for _, text := range []string{"no rate", "no rate", "the disk is full", "no rate", "the disk is full"} {
		s.work(600, 550, func() { s.fail(20, text) })
	}
	events := s.heard(&s.hook, "failing", "untaken")
	if !strings.Contains(events[1].Text, "the disk is full") || events[1].Incident != events[0].Incident || events[1].Group == events[0].Group {
		t.Errorf("%+v", events)
	}
}
