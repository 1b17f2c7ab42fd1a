package failures_test

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/incident"
)

// seeDeadLetters shows a watched dead-letter queue that had 200 messages at first.
func (s *incidentSite) seeDeadLetters(source string, messages int64, sources ...string) {
	s.seen.Listings = []incident.Listing{{
		Broker: "main", Complete: true, Old: map[string]int64{"dead": 200}, Sources: map[string][]string{"dead": sources},
		Untaken: []incident.FailureQueue{{Queue: "dead", Source: source, Messages: messages}},
	}}
}

func (s *incidentSite) getStuck() {
	s.work(10, 0, func() {})
	s.totals.Unsettled = 6
	s.work(0, 0, func() {})
	s.heard(&s.hook, "stuck")
}

func (s *incidentSite) catchUp() {
	s.totals.Unsettled = 0
	s.work(100, 0, func() {})
}

func TestIncident_of_dead_letters_is_announced_after_an_alarm_that_never_named_them(t *testing.T) {
	s := newIncidentSite(t)
	s.seeDeadLetters("orders", 200)
	s.getStuck()
	s.seeDeadLetters("orders", 201)
	s.work(0, 0, func() {})
	s.heard(&s.hook)
	s.catchUp()
	s.heard(&s.hook, "untaken", "over")
}

func TestIncident_of_a_backlog_that_became_dead_letters_ends_without_an_all_clear(t *testing.T) {
	for name, c := range map[string]struct {
		source   string
		sources  []string
		messages int64
		want     string
	}{
		"its own queue":    {"orders", nil, 206, "dead got new dead letters"},
		"a shared queue":   {"", []string{"mail", "orders"}, 206, "dead got new dead letters"},
		"that of others":   {"", []string{"mail", "bills"}, 206, "has caught up"},
		"only old letters": {"orders", nil, 200, "has caught up"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newIncidentSite(t)
			s.seeDeadLetters(c.source, 200, c.sources...)
			s.getStuck()
			s.seeDeadLetters(c.source, c.messages, c.sources...)
			s.catchUp()
			texts := map[string]string{}
			for _, n := range s.hook.events {
				texts[n.Kind] = n.Text
			}
			if !strings.Contains(texts["over"], c.want) {
				t.Errorf("want an end with %q, got %q", c.want, texts)
			}
		})
	}
}

func TestIncident_of_dead_letters_is_announced_although_a_stuck_queue_has_turned_to_failing(t *testing.T) {
	s := newIncidentSite(t)
	s.seeDeadLetters("orders", 200)
	s.getStuck()
	s.seeDeadLetters("orders", 201)
	s.totals.Unsettled = 0
	s.work(600, 550, func() {})
	s.heard(&s.hook)
	for range 2 {
		s.catchUp()
	}
	s.heard(&s.hook, "untaken", "over")
}
