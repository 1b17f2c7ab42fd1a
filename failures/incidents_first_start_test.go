package failures_test

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

func TestFirstStart_tells_each_team_once_what_will_not_alarm(t *testing.T) {
	s := newIncidentSite(t)
	for queue, ready := range map[string]int64{"orders": 58, "mails": 3, "payroll": 7, "empty": 0} {
		s.seen.Queues = append(s.seen.Queues, incident.Queue{Source: incident.Source{Broker: "main", Queue: queue}, Ready: ready, Guessed: true})
	}
	s.seeDeadLetters("mails", 12)
	text := s.expect("found")[0].Text
	for _, want := range []string{"orders has 58 waiting messages and no sign of a consumer", "mails has 3 waiting", "12 dead letters"} {
		if !strings.Contains(text, want) || strings.Contains(text, "payroll") || strings.Contains(text, "empty") {
			t.Errorf("want %q: %s", want, text)
		}
	}
	if own := s.heard(&s.ofHR, "found")[0]; own.Queue != "payroll" {
		t.Errorf("%+v", own)
	}
	s.expect()
	s.expect()
	s.heard(&s.ofHR)
}

func TestFirstStart_is_the_first_at_which_a_broker_answers(t *testing.T) {
	s := newIncidentSite(t)
	s.see(incident.Unknown, incident.Unknown, incident.Unknown)
	s.seen.Queues[0].Guessed = true
	s.expect()
	s.expect()
	s.see(58, 0, 0)
	s.seen.Queues[0].Guessed = true
	s.expect("found")
}

func TestFirstStart_is_over_even_if_it_had_nothing_to_tell(t *testing.T) {
	s := newIncidentSite(t)
	s.see(0, 0, 0)
	s.expect()
	s.expect()
	s.seen.Queues = append(s.seen.Queues, incident.Queue{Source: incident.Source{Broker: "main", Queue: "mails"}, Ready: 3, Guessed: true})
	s.expect()
}

func TestFirstStart_is_not_an_upgrade(t *testing.T) {
	s := newIncidentSite(t)
	s.see(58, 0, 0)
	s.seen.Queues[0].Guessed = true
	check(s.store.SourceQueues().Record(t.Context(), s.seen))
	s.expect()
}
