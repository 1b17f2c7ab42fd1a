package failures_test

import (
	"strings"
	"testing"
)

// getDeadLetters raises the alarm about dead letters whose group was announced long ago.
func (s *incidentSite) getDeadLetters(text string) {
	s.flow(func() {})
	s.fail(5, text)
	s.flow(func() {})
	s.heard(&s.hook, "new")
	s.flow(func() {})
	s.work(600, 0, func() { s.fail(10, text) })
	s.heard(&s.hook, "untaken")
}

func TestIncident_of_dead_letters_is_not_announced_again_as_failing_with_the_same_error(t *testing.T) {
	s := newIncidentSite(t)
	s.getDeadLetters("no rate")
	for range 3 {
		s.work(600, 550, func() { s.fail(10, "no rate") })
	}
	if kind := s.kindOfQueueIncident(); kind != "failing" {
		t.Fatalf("the queue's incident is %s", kind)
	}
	s.heard(&s.hook)

	s.totals.Unsettled = 10 // The consumer hangs.
	for range 3 {
		s.work(0, 0, func() {})
	}
	s.heard(&s.hook, "failing")
}

func TestIncident_of_dead_letters_announces_failing_with_another_error_once(t *testing.T) {
	s := newIncidentSite(t)
	s.fail(5, "the disk is full")
	s.flow(func() {})
	s.heard(&s.hook, "new")
	s.getDeadLetters("no rate")
	for range 3 {
		s.work(600, 550, func() { s.fail(15, "the disk is full") })
	}
	if len(s.hook.events) != 1 || !strings.Contains(s.hook.events[0].Text, "the disk is full") {
		t.Errorf("%+v", s.hook.events)
	}
}

func (s *incidentSite) kindOfQueueIncident() string {
	kinds, err := s.store.OpenKinds(s.Context())
	check(err)
	return kinds["orders"]
}
