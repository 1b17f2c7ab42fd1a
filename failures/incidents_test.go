package failures_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

var onCall = failures.Act{By: "oncall", Why: "test"}

type recordingHook struct {
	mu     sync.Mutex
	down   bool
	events []failures.Notification
}

func (h *recordingHook) Notify(_ context.Context, d failures.Digest) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.down {
		return errors.New("down")
	}
	h.events = append(h.events, d.Events...)
	return nil
}

// incidentSite starts two new servers for each look, so nothing outlasts one but the store.
type incidentSite struct {
	*testing.T
	store      *failures.Store
	policy     failures.Policy
	hook, ofHR recordingHook
	seen       incident.Survey
	totals     flow.Sample
	ahead      time.Duration
	consoleURL string
}

func newIncidentSite(t *testing.T) *incidentSite {
	t.Parallel()
	s := &incidentSite{T: t, store: failures.New(&meteredDB{DB: openTables(t)})}
	s.policy.Teams = []failures.Team{{Name: "hr", Owns: "queue:payroll", Notifier: &s.ofHR, MaxBytes: 1}}
	check(s.store.Migrate(t.Context()))
	check(s.store.SetPolicy(t.Context(), s.policy, onCall))
	return s
}

func (s *incidentSite) fail(n int, text string, changes ...func(*broker.Capture)) {
	var batch []*broker.Stored
	for i := range n {
		c := &broker.Capture{
			ID: rand.Text(), Origin: broker.Origin{Queue: "orders"}, Reason: broker.ReasonVerdict, Attempt: 1, Failures: 1,
			Error: text, FirstError: text, FailedAt: time.Now(), Release: "1.0",
		}
		for _, change := range changes {
			change(c)
		}
		m := &broker.Message{Body: fmt.Appendf(nil, `{"kind":%d}`, i%2), Headers: map[string]any{}, Origin: c.Origin}
		c.Each(func(name string, value any) { m.Headers[name] = value })
		batch = append(batch, &broker.Stored{Message: m, Capture: c})
	}
	intake, err := s.store.Intake(s.Context(), "main", "parked")
	check(err)
	check(intake.Keep(s.Context(), batch))
	check(s.store.CatchUp(s.Context()))
}

func (s *incidentSite) server() *failures.Server {
	server, err := failures.NewServer(s.store, failures.ServerConfig{Policy: &s.policy, Notifier: &s.hook, Site: "production", Logger: slog.New(slog.DiscardHandler)})
	check(err)
	server.SetDefaultConsoleURL(s.consoleURL)
	server.WatchQueues(func(context.Context, []incident.Source) incident.Survey { return s.seen })
	return server
}

func (s *incidentSite) discardAll() { s.discard("state:waiting") }

func (s *incidentSite) discard(filter string) {
	plan, err := s.store.Plans.New(s.Context(), failures.Request{Kind: failures.Discard, Filter: failures.Filter(filter)}, onCall)
	check(err)
	check(s.store.Plans.Start(s.Context(), plan.ID, onCall))
	check(s.server().RunPlan(s.Context(), plan.ID))
}

func (s *incidentSite) see(ready, consumers, held int64) {
	s.seen.Queues = []incident.Queue{{Source: incident.Source{Broker: "main", Queue: "orders"}, Ready: ready, Consumers: consumers, Held: held}}
}

func (s *incidentSite) look() {
	var both sync.WaitGroup
	for range 2 {
		both.Go(func() { check(s.server().NotifyAt(s.Context(), s.ahead)) })
	}
	both.Wait()
	s.ahead += 61 * time.Second
}

// expect lets three minutes pass, in which the common hook must hear exactly these kinds.
func (s *incidentSite) expect(kinds ...string) []failures.Notification {
	s.Helper()
	for range 3 {
		s.look()
	}
	return s.heard(&s.hook, kinds...)
}

func (s *incidentSite) heard(h *recordingHook, kinds ...string) []failures.Notification {
	s.Helper()
	events := h.events
	h.events = nil
	if !slices.EqualFunc(events, kinds, func(n failures.Notification, kind string) bool { return n.Kind == kind }) {
		s.Fatalf("want %v, got %+v", kinds, events)
	}
	return events
}

func (s *incidentSite) group() failures.Group {
	l, err := s.store.Groups.List(s.Context(), "", 1)
	check(err)
	return l.Groups[0]
}

func TestIncident_of_a_group_is_new_grows_ends_and_is_back(t *testing.T) {
	s := newIncidentSite(t)
	const text = "(sqlite3.IntegrityError) order 4711 has no postcode"
	s.fail(1, text)
	first := s.expect("new")[0]
	if want := "NEW production: orders: (IntegrityError) order # has no postcode | The failure is new, with 1 message, in release 1.0"; first.Text != want {
		t.Errorf("the text is %q", first.Text)
	}
	s.fail(19, text)
	s.expect()
	s.fail(100, text)
	s.expect("growing")
	s.discardAll()
	if over := s.expect("over")[0]; over.Incident != first.Incident {
		t.Errorf("%s does not end %s", over.Incident, first.Incident)
	}
	s.fail(1, text)
	if back := s.expect("back")[0]; back.Incident == first.Incident || !s.group().Back {
		t.Errorf("%+v is no new incident, or its group is not back", back)
	}
	check(s.store.Groups.Annotate(t.Context(), first.Group, failures.Annotation{Resolved: new(true)}, onCall))
	if over := s.expect("over")[0]; !strings.Contains(over.Text, "still has messages") {
		t.Errorf("the text is %q", over.Text)
	}
	s.heard(&s.ofHR)
}

func TestIncident_of_an_old_group_that_was_emptied_unseen_is_back(t *testing.T) {
	s := newIncidentSite(t)
	s.fail(1, "no rate", func(c *broker.Capture) { c.FailedAt = time.Now().AddDate(0, 0, -9) })
	s.expect()
	s.discardAll()
	s.fail(1, "no rate")
	s.expect("back")
}

func TestIncident_is_not_ended_by_a_mute_a_join_or_a_split(t *testing.T) {
	s := newIncidentSite(t)
	s.fail(3, "no rate")
	s.fail(2, "the bank says no")
	s.fail(1, "account 17 is closed")
	events := s.expect("new", "new", "new")
	check(s.store.Groups.Annotate(t.Context(), events[0].Group, failures.Annotation{Mute: new(time.Hour)}, onCall))
	check(s.store.Groups.Join(t.Context(), events[1].Group, events[0].Group, onCall))
	check(s.store.Groups.Split(t.Context(), events[2].Group, 1, onCall))
	s.expect()
	s.discardAll()
	s.expect("over", "over", "over")
}

func TestIncidents_that_a_receiver_has_missed_follow_in_order(t *testing.T) {
	s := newIncidentSite(t)
	s.hook.down = true
	for c := 'a'; c <= 'z'; c++ {
		s.fail(1, fmt.Sprintf("no%c way%[1]c out%[1]c", c))
	}
	s.look()
	s.discardAll()
	s.expect()
	s.hook.down = false
	s.expect(slices.Repeat([]string{"new", "over"}, 26)...)
	s.expect()
}

func TestIncident_of_a_queue_ends_only_when_it_is_seen_to_be_well(t *testing.T) {
	const unknown = incident.Unknown
	for name, c := range map[string]struct {
		kind, sign string
		ill, well  [3]int64
	}{
		"stalled":                  {"stalled", "", [3]int64{400, 0, 0}, [3]int64{0, 1, 0}},
		"stalled by an outage":     {"stalled", "", [3]int64{400, 0, 1}, [3]int64{0, 1, 0}},
		"held":                     {"held", "", [3]int64{0, unknown, 40}, [3]int64{0, unknown, 0}},
		"braked":                   {"braked", broker.BrakeNear, [3]int64{4981, 0, 0}, [3]int64{0, 1, 0}},
		"braked on a blind broker": {"braked", broker.BrakeOn, [3]int64{4981, unknown, 0}, [3]int64{0, unknown, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newIncidentSite(t)
			s.fail(1, "no rate", func(capture *broker.Capture) { capture.Brake = c.sign })
			s.expect("new")
			s.see(c.ill[0], c.ill[1], c.ill[2])
			s.expect(c.kind)
			s.see(unknown, unknown, unknown)
			s.expect()
			if all, err := s.store.Incidents(t.Context(), s.seen); err != nil || all[0].Kind != c.kind || !all[0].Unchecked {
				t.Errorf("the list is %+v, %v", all, err)
			}
			s.see(c.well[0], c.well[1], c.well[2])
			s.expect("over")
			s.see(9, 0, 0)
			s.expect("stalled")
		})
	}
}

func TestIncident_is_not_raised_by_a_deploy_or_a_polling_worker(t *testing.T) {
	s := newIncidentSite(t)
	for _, numbers := range [][2]int64{{5, 0}, {9, 0}, {0, 1}, {9, 0}, {5, 0}, {8, 0}, {3, 0}, {0, 0}} {
		s.see(numbers[0], numbers[1], 0)
		s.look()
	}
	s.expect()
}

func TestIncidents_of_an_untaken_queue_and_a_size_limit_reach_only_their_team(t *testing.T) {
	s := newIncidentSite(t)
	s.fail(1, "no rate", func(c *broker.Capture) { c.Origin.Queue = "payroll" })
	s.seen.Listings = []incident.Listing{{Broker: "main", Untaken: []incident.FailureQueue{{Queue: "dead", Source: "payroll", Messages: 7}}}}
	s.expect()
	s.heard(&s.ofHR, "team_full", "new", "untaken")
	for queue, want := range map[string]int{"payroll": 3, "orders": 0} {
		if all, err := s.store.Within(queue).Incidents(t.Context(), s.seen); err != nil || len(all) != want {
			t.Errorf("the list for %s is %+v, %v", queue, all, err)
		}
	}
	s.seen.Listings = []incident.Listing{{Broker: "main"}, {Broker: "other", Complete: true}}
	s.expect()
	s.heard(&s.ofHR)
	s.seen.Listings[0].Complete = true
	s.policy.Teams[0].MaxBytes = 0
	check(s.store.SetPolicy(t.Context(), s.policy, onCall))
	s.expect()
	s.heard(&s.ofHR, "over", "over")
}

func TestGroup_begins_with_the_first_failure_that_had_its_error(t *testing.T) {
	s := newIncidentSite(t)
	first := time.Now().Add(-time.Hour).Truncate(time.Second)
	for earlier, at := range map[string]time.Time{"no rate after 31 ms": first, "the bank is down": first.Add(-time.Hour)} {
		s.fail(1, "no rate after 27 ms", func(c *broker.Capture) {
			c.FirstFailedAt = at
			c.FirstError = earlier
			c.Failures = 5
		})
	}
	if got := s.group().FirstAt; !got.Equal(first) {
		t.Errorf("since %v, want %v", got, first)
	}
}

type halfWorkingHook struct{ recordingHook }

func (h *halfWorkingHook) Notify(_ context.Context, d failures.Digest) error {
	h.events = append(h.events, d.Events[0])
	if len(d.Events) == 1 {
		return nil
	}
	return &incident.DeliveryError{Err: errors.New("status 429"), Delivered: []string{d.Events[0].ID}}
}

func TestWebhook_that_fails_midway_is_an_incident_and_gets_nothing_twice(t *testing.T) {
	s := newIncidentSite(t)
	hook := &halfWorkingHook{}
	s.policy.Teams[0].Notifier = hook
	s.fail(1, "no rate", func(c *broker.Capture) { c.Origin.Queue = "payroll" })
	s.look()
	s.look()
	if text := s.expect("webhook_failing", "over")[0].Text; !strings.Contains(text, "team hr are not delivered: status 429") {
		t.Errorf("the text is %q", text)
	}
	s.heard(&hook.recordingHook, "team_full", "new")
}

func TestPlan_that_needs_approval_is_an_incident(t *testing.T) {
	s := newIncidentSite(t)
	s.policy.Approval = true
	check(s.store.SetPolicy(t.Context(), s.policy, onCall))
	s.fail(3, "no rate")
	s.expect("new")
	plan, err := s.store.Plans.New(t.Context(), failures.Request{Kind: failures.Discard, Filter: "state:waiting"}, onCall)
	check(err)
	check(s.store.Plans.Start(t.Context(), plan.ID, onCall))
	s.expect("approval")
	check(s.store.Plans.Cancel(t.Context(), plan.ID, onCall))
	s.expect("over")
}

// work has the consumer of orders acknowledge so many messages, and copy so many for a retry, in each of three minutes.
func (s *incidentSite) work(finished, copied int64, each func()) {
	for range 3 {
		s.totals.Finished = optional.Counted(s.totals.Finished.Or(0) + finished)
		s.totals.Copies += copied
		s.see(0, 1, 0)
		s.seen.Queues[0].Totals = &s.totals
		each()
		s.look()
	}
}

func TestIncident_of_a_bad_deploy_is_one_alarm_with_its_error(t *testing.T) {
	s := newIncidentSite(t)
	s.work(600, 0, func() {})
	for range 2 {
		s.work(600, 550, func() {
			s.fail(40, "no rate")
			s.fail(10, "the bank says no")
		})
	}
	if alarm := s.heard(&s.hook, "failing")[0]; !strings.Contains(alarm.Text, "no rate") || alarm.Group != s.group().ID {
		t.Errorf("%+v", alarm)
	}
	s.work(600, 0, func() {})
	s.work(600, 0, func() {})
	s.heard(&s.hook, "over")
	s.work(600, 0, func() { s.fail(10, "the bank says no") })
	s.heard(&s.hook, "new")
}

func TestIncident_of_a_steady_share_of_failures_hides_no_hang(t *testing.T) {
	s := newIncidentSite(t)
	s.work(100, 0, func() {})
	for range 8 {
		s.work(100, 0, func() { s.fail(5, "no rate") })
	}
	s.heard(&s.hook, "new")
	s.totals.Unsettled = 10
	s.work(0, 0, func() {})
	s.heard(&s.hook, "stuck")
}

func TestIncident_of_a_hold_and_its_parked_samples_is_one_alarm(t *testing.T) {
	s := newIncidentSite(t)
	s.work(100, 0, func() {})
	s.fail(1, "no rate")
	for range 2 {
		s.work(100, 0, func() { s.seen.Queues[0].Held = 23 })
	}
	s.heard(&s.hook, "held")
	for range 2 {
		s.work(100, 0, func() {})
	}
	if over := s.heard(&s.hook, "over")[0]; !strings.Contains(over.Text, "need a replay") {
		t.Errorf("the text is %q", over.Text)
	}
}

func TestIncident_of_a_quiet_queue_that_fails_everything_is_one_alarm(t *testing.T) {
	s := newIncidentSite(t)
	s.work(1, 0, func() {})
	for range 5 {
		s.work(1, 0, func() { s.fail(1, "no rate") })
	}
	s.heard(&s.hook, "new")
	s.totals.Unsettled = 10
	for range 2 {
		s.work(0, 0, func() { s.seen.Queues[0].Consumers = 0 })
	}
	s.heard(&s.hook, "stalled")
}

func TestQueue_takes_no_old_dead_letters_for_new_after_a_failed_list(t *testing.T) {
	s := newIncidentSite(t)
	listed := incident.Listing{Broker: "main", Untaken: []incident.FailureQueue{{Queue: "dead", Source: "orders", Messages: 78}}, Complete: true}
	for _, l := range []incident.Listing{listed, {Broker: "main"}, listed} {
		s.seen.Listings = []incident.Listing{l}
		s.work(60, 0, func() {})
	}
	d, err := s.store.SourceQueues().Detail(t.Context(), incident.Survey{}, s.seen.Queues[0].Source, time.Hour)
	if err != nil || len(d.History) == 0 || slices.ContainsFunc(d.History, func(p queuestate.Point) bool { return p.Failed > 0 }) {
		t.Errorf("%+v, %v", d.History, err)
	}
}

func TestIncident_of_an_outage_is_not_left_at_its_first_few_messages(t *testing.T) {
	s := newIncidentSite(t)
	s.work(1, 0, func() { s.fail(1, "no rate") })
	s.heard(&s.hook, "new")
	for range 2 {
		s.work(40, 0, func() { s.fail(40, "no rate") })
	}
	s.heard(&s.hook, "failing")
}

func TestAlarm_has_the_number_of_failed_messages_with_the_held_ones(t *testing.T) {
	for want, held := range map[string]int64{
		"The queue has 86 failed messages":                                                  74,
		"The queue has at least 12 failed messages. Its held messages could not be counted": queues.Uncounted,
	} {
		t.Run(want, func(t *testing.T) {
			s := newIncidentSite(t)
			s.see(0, 1, 0)
			s.seen.Queues[0].HeldFailed = new(queues.CountFailed(held))
			s.look()
			s.fail(12, "no rate")
			if alarm := s.expect("new")[0]; !strings.Contains(alarm.Text, want) {
				t.Errorf("the text is %q", alarm.Text)
			}
		})
	}
}
