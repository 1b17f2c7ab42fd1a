package queuestate

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

func TestALimitIsNamedAsTheCauseOnlyIfTheConsumersReachIt(t *testing.T) {
	for rate, isCause := range map[float64]bool{3: true, 50: false} {
		s := &site{consumers: 1}
		s.queue.Control.Rate = rate
		s.run(900, func(s *site) {
			s.ready += 6
			s.finish(3)
			s.queue.Replicas = replicas{{At: s.now(), RecentDone: 180}}
		})
		s.want(t, incident.FallingBehind)
		alarm := s.list.Entries()[0].Incident
		namesLimit := strings.Contains(alarm.Summary(), "limited to 3 a second") && strings.Contains(s.status.Remark, "limited")
		advisesMore := strings.HasPrefix(alarm.Remedy(), "Add consumers")
		if namesLimit != isCause || advisesMore == isCause || s.status.Advice != alarm.Remedy() {
			t.Errorf("at %v a second: %s. %s", rate, alarm.Summary(), alarm.Remedy())
		}
	}
}

func TestTheAlarmOfAPauseDoesNotSayThatNobodyConsumes(t *testing.T) {
	s := &site{ready: 5}
	s.queue.Source = incident.Source{Broker: "main", Queue: "orders"}
	s.queue.Apply(Change{Action: Pause, By: "anna"}, s.now())
	s.run(1000, func(*site) {})
	_, verdict := s.queue.Judge(nil, s.now())
	unconsumed := incident.DoctorFinding{ID: "HF020", Queue: "orders", Summary: "nobody consumes this queue", OfState: true, OfSlowness: true}
	survey := incident.Survey{Findings: map[string][]incident.DoctorFinding{"main": {unconsumed}}}
	s.list.Observe(survey, []incident.Verdict{verdict}, func(incident.Source) string { return "" }, s.now())
	if all := s.list.Entries(); len(all) != 1 || all[0].Kind != incident.Paused || len(all[0].Evidence) > 0 {
		t.Errorf("%+v", all)
	}
}
