package console

import (
	"errors"
	"html"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

func lookAt(survey broker.Survey) Look {
	facts := &doctor.Facts{Now: time.Now(), Broker: &doctor.BrokerFacts{Survey: survey}}
	return Look{Broker: "main", Facts: facts, Report: doctor.Examine(facts)}
}

func pagesOf(t *testing.T, c Config) func(path string) string {
	h, err := Handler(c)
	if err != nil {
		t.Fatal(err)
	}
	return func(path string) string {
		return html.UnescapeString(doRequest(h, "reader", http.MethodGet, path).Body.String())
	}
}

func TestAPauseIsNamedAsTheCauseAndKeepsItsReason(t *testing.T) {
	t.Parallel()
	b := membroker.New()
	t.Cleanup(func() { _ = b.Close() })
	look := lookAt(broker.Survey{Sources: []broker.SourceSurvey{{Queue: "orders", Ready: 3}}})
	c := newConfig(t, Broker{Name: "main", Driver: b, Queues: []string{"orders"}, Look: func() Look { return look }})
	orders, records, page := incident.Source{Broker: "main", Queue: "orders"}, c.Store.SourceQueues(), pagesOf(t, c)
	if err := records.Record(t.Context(), incident.Survey{Queues: []incident.Queue{{Source: orders, Ready: 3, Every: time.Hour}}}); err != nil {
		t.Fatal(err)
	}
	steer := func(change queuestate.Change) {
		change.Limits = &queues.Rules{}
		if _, err := records.Steer(t.Context(), orders, change); err != nil {
			t.Fatal(err)
		}
	}
	wantPause := func(isPaused bool) {
		t.Helper()
		for _, path := range []string{pageOfOrders, "doctor", "api/v1/queues"} {
			got := page(path)
			if strings.Contains(got, "3 messages, because anna has paused it") != isPaused || strings.Contains(got, "Start the service") == isPaused {
				t.Errorf("/%s, with paused=%v: %s", path, isPaused, got)
			}
		}
		if got := page(pageOfOrders); strings.Contains(got, "bad deploy, do not resume") != isPaused {
			t.Errorf("the reason, with paused=%v: %s", isPaused, got)
		}
	}

	wantPause(false)
	steer(queuestate.Change{Action: queuestate.Pause, By: "anna", Why: "bad deploy, do not resume"})
	steer(queuestate.Change{Action: queuestate.Limit, Rate: 5, By: "ben", Why: "for the restart"})
	steer(queuestate.Change{Action: queuestate.Pause, By: "anna"})
	wantPause(true)
	steer(queuestate.Change{Action: queuestate.Resume, By: "anna"})
	wantPause(false)
}

func TestTheDoctorGivesNoAllClearForWhatItCouldNotCheck(t *testing.T) {
	t.Parallel()
	var look Look
	c := newConfig(t)
	c.Look = func() Look { return look }
	page := pagesOf(t, c)
	for _, step := range []struct {
		change func()
		want   string
	}{
		{func() {}, "finds nothing wrong"},
		{func() { look.Err = errors.New("connection refused") }, "could not check"},
		{func() { look = Look{Err: errors.New("connection refused")} }, "could not check"},
		{func() { look.Report.Missed = []doctor.Source{doctor.SourceRabbitMQ} }, "could not check everything"},
		{func() { look.Report.Blind = []string{"the broker's queues: no permission"} }, "could not check everything"},
	} {
		look = lookAt(broker.Survey{})
		step.change()
		_, heading, _ := strings.Cut(page("doctor"), "<h1>")
		if heading, _, _ = strings.Cut(heading, "</h1>"); heading != "The doctor "+step.want {
			t.Errorf("the heading is %q, want %q", heading, step.want)
		}
	}
}

func TestTheListOfOutagesHasAQueueWhoseConsumerHangs(t *testing.T) {
	hung := queueStatus{Consumers: 1, Ready: 1068, Status: &queuestate.Status{State: queuestate.Stuck}}
	if !hung.hasOutage() {
		t.Error("it is left out")
	}
}
