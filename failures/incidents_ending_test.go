package failures_test

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
)

func (s *incidentSite) expectText(kind, part string) {
	s.Helper()
	if text := s.expect(kind)[0].Text; !strings.Contains(text, part) {
		s.Errorf("%q lacks %q", text, part)
	}
}

func TestIncident_whose_replays_have_no_news_claims_no_success(t *testing.T) {
	for kind, text := range map[string]string{
		"no_news": "| The outcome is unknown: nobody has reported on 2 replayed messages",
		"over":    "2 replayed messages left the queue without a new failure, but nothing confirms success",
	} {
		t.Run(kind, func(t *testing.T) {
			s := newIncidentSite(t)
			s.fail(2, "no rate")
			s.fail(1, "no rate", func(c *broker.Capture) { c.Origin.Queue = "payroll" })
			s.expect("new")
			s.discardAll()
			check(s.store.EndWithoutNews(t.Context(), 1, kind == "over"))
			s.expectText(kind, text)
			s.fail(1, "no rate")
			s.expect("back")
			s.discardAll()
			s.expectText("over", "no failed messages left")
		})
	}
}

func TestIncident_is_back_with_an_older_failure_or_an_undone_discard(t *testing.T) {
	s := newIncidentSite(t)
	s.fail(1, "no rate")
	s.expect("new")
	s.discardAll()
	s.expect("over")
	s.fail(1, "no rate", func(c *broker.Capture) {
		c.FailedAt = time.Now().AddDate(0, 0, -3)
		c.Origin.Queue = "returns"
	})
	late := s.expect("back")[0]
	s.discardAll()
	s.expect("over")
	_, err := s.store.Plans.Undo(t.Context(), 1, onCall)
	check(err)
	if undone := s.expect("back")[0]; undone.ID == late.ID || !s.group().Back {
		t.Errorf("%s looks like a repetition, or its group is not back", undone.ID)
	}
	check(s.store.Groups.Annotate(t.Context(), late.Group, failures.Annotation{Resolved: new(true)}, onCall))
	s.expect("over")
	s.expect()
}

func TestIncident_of_a_hold_outlasts_the_next_attempt_of_its_only_message(t *testing.T) {
	s := newIncidentSite(t)
	s.see(0, 1, 1)
	s.expect("held")
	s.see(0, 1, 0)
	s.look()
	s.look()
	s.see(0, 1, 1)
	s.expect()
}

func TestIncident_of_a_plan_that_gives_up_names_the_error(t *testing.T) {
	s := newIncidentSite(t)
	s.fail(1, "no rate for order 17")
	s.expect("new")
	plan, err := s.store.Plans.New(t.Context(), failures.Request{Kind: failures.Discard, Filter: "state:waiting"}, onCall)
	check(err)
	check(s.store.GiveUpOnOne(t.Context(), plan.ID))
	s.expectText("gave_up", "orders: no rate for order # | Plan 1 has given up")
}

func TestIncident_of_a_queue_is_in_the_status_of_those_who_may_see_it(t *testing.T) {
	s := newIncidentSite(t)
	s.see(3, 0, 0)
	s.expect("stalled")
	for queue, want := range map[string]string{
		"orders":  "orders on main: Nobody consumes the queue, which has 3 messages. The oldest has waited 2 min. Start the service that consumes it. If it is already running, see its log, and restart it",
		"payroll": "",
	} {
		status, err := s.store.Within(queue).Status(t.Context())
		check(err)
		if got := strings.Join(status.QueueIncidents, "\n"); got != want {
			t.Errorf("%s sees %q", queue, got)
		}
	}
}

func TestAlarm_has_the_status_with_which_all_errors_begin(t *testing.T) {
	s := newIncidentSite(t)
	s.fail(2, "401 from https://bank.example/refund?order=17")
	s.expectText("new", "orders: 401 from //bank.example/ |")
}

func TestIncident_ends_as_soon_as_its_replay_was_taken_quietly(t *testing.T) {
	s := newIncidentSite(t)
	s.fail(2, "no rate")
	s.expect("new")
	s.discardAll()
	check(s.store.LeaveSent(t.Context(), 1, false))
	s.expect()
	check(s.store.LeaveSent(t.Context(), 1, true))
	s.expectText("over", "2 replayed messages left the queue without a new failure, but nothing confirms success")
	s.expect()
	s.fail(1, "no rate")
	s.expect("back")
	s.discardAll()
	s.expectText("over", "no failed messages left")
}
