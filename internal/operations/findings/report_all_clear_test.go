package findings

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
)

func newRabbitWithTTL() rabbit {
	r := newRabbit()
	r.each(func(s *management.Snapshot) { s.Queues[0].Arguments = management.Arguments{"x-message-ttl": 5000.0} })
	return r
}

// lose counts messages as published that are neither delivered nor in the queue.
func (r rabbit) lose(before, now int64) {
	r.before.Queues[0].Totals.Published += before
	r.now.Queues[0].Totals.Published += now
}

func TestForQueue_gives_no_all_clear_if_messages_leave_undelivered(t *testing.T) {
	expiring, earlier, ownExpiration := newRabbitWithTTL(), newRabbitWithTTL(), newRabbit()
	expiring.lose(267, 295)
	earlier.makeIdle()
	earlier.lose(3, 3)
	ownExpiration.lose(0, 40)
	for want, r := range map[string]rabbit{"about 28 messages left": expiring, "about 3 of 103": earlier, "about 40 messages left": ownExpiration} {
		report := r.report()
		wantLines(t, report.Lagging, want)
		if report.AllClear() != "" {
			t.Errorf("it ends with %q in %+v", report.AllClear(), report)
		}
	}
}

func TestForQueue_calls_a_healthy_queue_with_a_TTL_well(t *testing.T) {
	for name, stage := range map[string]func(rabbit){
		"busy":                         func(rabbit) {},
		"idle":                         rabbit.makeIdle,
		"slow":                         func(r rabbit) { r.hold(8, 8) },
		"the consumer's counters lag":  func(r rabbit) { r.lose(10, 10) },
		"they lag only at the end":     func(r rabbit) { r.lose(0, 10) },
		"a burst before the first one": func(r rabbit) { r.lose(15, 0) },
	} {
		r := newRabbitWithTTL()
		stage(r)
		report := r.report()
		wantLines(t, report.Activity, "deletes a message that has waited for 5s (argument x-message-ttl)")
		if report.AllClear() == "" {
			t.Errorf("%s: %+v", name, report)
		}
	}
}

func TestForQueue_names_the_limit_that_is_in_force(t *testing.T) {
	r := newRabbitWithTTL()
	q := &r.now.Queues[0]
	q.Policy, q.Effective = "caps", management.Arguments{"message-ttl": 1000.0, "max-length": 20.0}
	wantLines(t, r.report().Activity, `waited for 1s (message-ttl of the policy "caps")`, `deletes the oldest messages beyond 20 messages (max-length of`)
	q.Effective["overflow"], q.Effective["dead-letter-exchange"] = "reject-publish", "audit"
	wantLines(t, r.report().Activity, "dead-letters a message", "refuses new messages beyond 20")
}

func TestForQueue_says_how_a_length_limit_can_be_raised(t *testing.T) {
	r := newRabbit()
	q := &r.now.Queues[0]
	q.Ready, q.Messages = 20, 20
	q.Policy, q.Effective = "caps", management.Arguments{"max-length": 20.0}
	wantLines(t, r.report().Worst().Remedy, `raise max-length in the policy "caps"`)
	q.Policy, q.Effective, q.Arguments = "", nil, management.Arguments{"x-max-length": 20.0}
	wantLines(t, r.report().Worst().Remedy, "PRECONDITION_FAILED", "new queue")
}

func TestForQueue_gives_no_all_clear_for_work_that_it_has_not_watched(t *testing.T) {
	once := newRabbit()
	once.hold(5, 5)
	once.before = nil
	const visibility = "visibility timeout"
	for want, report := range map[string]QueueReport{
		"1 consumer":               once.report(),
		"at least 70 redeliveries": surveyed(broker.SourceSurvey{Ready: 22, Consumers: -1, AckWait: 20 * time.Millisecond, AckWaitName: "ack wait", Redeliveries: 70}),
		"ack wait of 1s":           surveyed(broker.SourceSurvey{Unsettled: 1, Oldest: time.Second, Consumers: -1, AckWait: time.Second, AckWaitName: "ack wait"}),
		"visibility timeout is 0s": surveyed(broker.SourceSurvey{Ready: 2, Consumers: -1, AckWaitName: visibility}),
		"same message group":       surveyed(broker.SourceSurvey{MessageGroups: true, Ready: 14, Unsettled: 1, Consumers: -1, AckWait: time.Hour, AckWaitName: visibility}),
	} {
		wantLines(t, report.Activity, want)
		if report.AllClear() != "" || !strings.Contains(strings.Join(report.Lagging, "\n"), "None has been seen to succeed") {
			t.Errorf("it ends with %q in %+v", report.AllClear(), report)
		}
	}
}

func TestForQueue_gives_no_all_clear_after_an_unfinished_watch(t *testing.T) {
	for _, ready := range []int{37, 0} { // Ready leaves out the records that follow an open transaction
		report := surveyReport(&doctor.Facts{Broker: &doctor.BrokerFacts{
			Survey:  broker.Survey{Product: "Kafka", Offsets: true, Sources: []broker.SourceSurvey{{Queue: "a/b", Ready: ready, Consumers: 1}}},
			Watches: map[string]flow.Watch{"a/b": {Samples: []flow.Sample{offsets(37, 5)}, Err: context.DeadlineExceeded}},
		}}, "a/b")
		if report.AllClear() != "" || strings.Contains(strings.Join(report.Activity, "\n"), "no record left") {
			t.Errorf("it ends with %q in %+v", report.AllClear(), report)
		}
	}
}

func TestForQueue_tells_a_past_loss_from_one_that_would_not_show(t *testing.T) {
	lost := surveyed(broker.SourceSurvey{Consumers: 1, Missed: "50 messages were deleted"})
	wantLines(t, lost.Lagging, "50 messages were deleted")
	unknown := surveyed(broker.SourceSurvey{Consumers: 1, PastLimits: []string{"max_age 4s"}})
	wantLines(t, unknown.NotChecked, "earlier losses", "max_age 4s")
	if lost.AllClear() != "" || unknown.AllClear() == "" {
		t.Errorf("they end with %q and %q", lost.AllClear(), unknown.AllClear())
	}
}

func TestForQueue_does_not_say_that_refused_messages_left_the_queue(t *testing.T) {
	for _, lostBefore := range []int64{0, 28} {
		r := newRabbit()
		r.each(func(s *management.Snapshot) {
			s.Queues[0].Arguments = management.Arguments{"x-max-length": 20.0, "x-overflow": "reject-publish"}
		})
		r.lose(lostBefore, 28)
		lines := r.report().Lagging
		wantLines(t, lines, "about 28 ", "refuses")
		if strings.Contains(strings.Join(lines, "\n"), "left the queue") {
			t.Errorf("it says %q", lines)
		}
	}
}
