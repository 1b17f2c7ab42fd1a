package console

import (
	"errors"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
)

func TestQueuePage_has_the_doctors_report_only_for_those_who_see_all_queues(t *testing.T) {
	s := newTeamSite(t)
	facts := &doctor.Facts{Broker: &doctor.BrokerFacts{Survey: broker.Survey{Sources: []broker.SourceSurvey{{
		Queue: "tasks", Ready: 3, Consumers: 1, Clients: []broker.Client{{Name: "<b>payroll"}},
		PartitionAges: map[string]time.Duration{"4": time.Hour},
	}}}}}
	var watch flow.Watch
	for _, at := range []time.Time{time.Now().Add(-flow.WatchTime), time.Now()} {
		two := optional.Counted(2)
		watch.Samples = append(watch.Samples, flow.Sample{
			TakenAt: at, Ready: optional.Counted(3), Consumers: optional.Counted(1), Finished: two,
			Partitions: []flow.Partition{{Name: "4", Owner: "payroll", Backlog: 3, Offset: two, Finished: two}},
		})
	}
	facts.Broker.Watches = map[string]flow.Watch{"tasks": watch}
	look := Look{Broker: "north", Facts: facts, Report: doctor.Examine(facts)}
	read := func(user, path string) string {
		s.Helper()
		config, own := s.config, look
		config.Brokers = []Broker{s.newBroker("north", "tasks")}
		config.Brokers[0].Look = func() Look { return own }
		var err error
		s.handler, err = Handler(withServe(config))
		s.must(err)
		response := s.ask(user, http.MethodGet, path+"queue", url.Values{"broker": {"north"}, "queue": {"tasks"}})
		if response.Code != http.StatusOK {
			t.Fatal(response.Code, response.Body)
		}
		return response.Body.String()
	}
	for _, path := range []string{"", apiPrefix} {
		for _, detail := range []string{"payroll", "partition 4 stays", "holdfast park tasks"} {
			if !strings.Contains(read("root", path), detail) || strings.Contains(read("lynx admin", path), detail) {
				t.Errorf("%q at %s is missing for the whole site, or shown to a team", detail, path)
			}
		}
	}
	if page := read("root", ""); strings.Contains(page, "<b>payroll") || strings.Count(page, "othing has been finished") != 1 {
		t.Error(page)
	}
	const omitted = "a consumer may be stuck"
	if !strings.Contains(read("lynx admin", ""), omitted) || strings.Contains(read("root", ""), omitted) {
		t.Error("only a team's page must say which findings it leaves out")
	}
	look.Err = errors.New("no answer")
	if page := read("root", ""); strings.Contains(page, "payroll") || !strings.Contains(page, "Not checked: ") {
		t.Error(page)
	}
}
