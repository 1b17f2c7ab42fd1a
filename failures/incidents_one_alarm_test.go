package failures_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

func inQueue(name string) func(*broker.Capture) {
	return func(c *broker.Capture) { c.Origin.Queue = name }
}

func (s *incidentSite) alsoSee(name string) {
	s.seen.Queues = append(s.seen.Queues, incident.Queue{Source: incident.Source{Broker: "main", Queue: name}, Consumers: 1})
}

func TestIncident_of_a_bug_in_several_queues_names_each_once(t *testing.T) {
	s := newIncidentSite(t)
	others := func() {
		s.alsoSee("ship")
		s.alsoSee("mail")
	}
	holding := func() {
		others()
		s.seen.Queues[0].Held = 14
	}
	s.work(100, 0, others)
	s.fail(6, "no rate")
	s.fail(3, "no rate", inQueue("ship"))
	s.work(100, 0, holding)
	if alarm := s.heard(&s.hook, "new")[0]; !strings.Contains(alarm.Text, "orders and ship: no rate") {
		t.Error(alarm.Text)
	}
	s.fail(3, "no rate", inQueue("mail"))
	s.work(100, 0, holding)
	if alarm := s.heard(&s.hook, "untaken")[0]; alarm.Queue != "mail" {
		t.Error(alarm.Text)
	}
}

func TestIncident_of_thirty_errors_in_a_queue_is_one_alarm(t *testing.T) {
	for name, finished := range map[string]int64{"quiet": 0, "busy at first": 100} {
		t.Run(name, func(t *testing.T) {
			s := newIncidentSite(t)
			s.consoleURL = "http://console"
			s.work(finished, 0, func() {})
			for i := range 30 {
				s.fail(1, fmt.Sprintf("no%c%c way%[1]c%[2]c out%[1]c%[2]c", 'g'+i/10, 'g'+i%10))
			}
			s.work(finished, 0, func() {})
			if alarm := s.heard(&s.hook, "new")[0]; alarm.Link != "http://console/queue?broker=main&queue=orders" {
				t.Error(alarm.Link)
			}
			for range 3 {
				s.work(0, 0, func() {})
			}
			s.heard(&s.hook)
			s.discardAll()
			s.expect("over")
		})
	}
}

func TestIncident_of_a_group_hides_no_error_that_outlasts_it(t *testing.T) {
	s := newIncidentSite(t)
	s.work(0, 0, func() {})
	s.fail(2, "no rate")
	s.fail(1, "the disk is full")
	first := s.expect("new")[0]
	s.discard("group:" + first.Group)
	s.look()
	s.look()
	s.look()
	texts := map[string]string{}
	for _, n := range s.hook.events {
		texts[n.Kind] = n.Text
	}
	if !strings.Contains(texts["new"], "the disk is full") || !strings.Contains(texts["over"], "no rate") {
		t.Errorf("%q", texts)
	}
}
