package findings

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
)

func wantWords(t *testing.T, report QueueReport, want string, without ...string) {
	t.Helper()
	text := fmt.Sprintf("%+v", report)
	wantLines(t, []string{text}, want)
	for _, part := range without {
		if strings.Contains(text, part) {
			t.Errorf("%q is in: %s", part, text)
		}
	}
}

func (r rabbit) makeSingleActive() {
	r.each(func(s *management.Snapshot) {
		s.Queues[0].Arguments = management.Arguments{"x-single-active-consumer": true}
	})
}

// newTimedOutRabbit has two consumers whose messages RabbitMQ has taken back. Their channels still count them.
func newTimedOutRabbit() rabbit {
	r := newRabbit()
	r.addConsumer("worker", "10.0.0.8", 1)
	r.makeIdle()
	r.each(func(s *management.Snapshot) {
		s.Queues[0].Ready, s.Queues[0].Messages = 50, 50
		for i := range s.Channels {
			s.Channels[i].Unacked, s.Channels[i].Delivered, s.Channels[i].Acked = 1, 51, 50
		}
	})
	return r
}

func TestForQueue_says_that_no_consumer_is_active(t *testing.T) {
	r := newTimedOutRabbit()
	wantWords(t, r.report(), "have been given none", "hold 0")
	r.makeSingleActive()
	r.now.Consumers[0].Active, r.now.Consumers[1].Active = false, false
	wantWords(t, r.report(), "one at a time", "share", "is active, so") // the queue may be changing hands
	r.before.Consumers[0].Active, r.before.Consumers[1].Active = false, false
	report := r.report()
	wantWords(t, report, "None of its consumers is active, so nothing is delivered", "share", "hold 0", "Nothing, if")
	if worst := report.Worst(); worst.Severity != doctor.Error || !strings.HasPrefix(worst.Remedy[0], "Restart") {
		t.Errorf("the finding is %+v", worst)
	}
}

func TestForQueue_warns_that_a_delay_queue_must_get_no_consumer(t *testing.T) {
	const warning = "A delay queue looks the same, and must get no consumer"
	unconsumed := func(target string, acked int64) QueueReport {
		r := newRabbit()
		r.each(func(s *management.Snapshot) {
			s.Consumers, s.Channels, s.Connections = nil, nil, nil
			s.Exchanges = append(s.Exchanges, management.Exchange{VHost: "/", Type: "direct"})
			q := &s.Queues[0]
			q.Consumers, q.Ready, q.Messages = 0, 20, 20
			q.Totals = management.QueueTotals{Published: 20 + acked, Delivered: acked, Acked: acked}
			q.Arguments = management.Arguments{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": target}
			s.Queues = append(s.Queues, management.Queue{VHost: "/", Name: target, Type: "classic", Durable: true, Node: "rabbit@a"})
		})
		return r.report()
	}
	wantLines(t, unconsumed("work", 0).Worst().Remedy[:1], warning)
	wantWords(t, unconsumed("work", 30), "Start the service", warning)
	wantWords(t, unconsumed("orders.dlq", 0), "Start the service", warning)
}

func TestForQueue_advises_a_longer_ack_wait_for_a_loop_of_good_messages(t *testing.T) {
	looping := watchOf(func(s int64) flow.Sample {
		sample := acks(0, 1, s, 0)
		sample.Repeating, sample.Rounds = 1, 12
		return sample
	})
	wantLines(t, watched(looping, nil).Worst().Remedy[:1], "raise its AckWait")
	nothingAcked := watchOf(func(s int64) flow.Sample { return acks(0, 8, 0, s/9*8) })
	wantWords(t, watched(nothingAcked, nil), "If the messages are good, raise that")
}

func TestForQueue_fits_its_advice_to_what_fills_a_queue(t *testing.T) {
	const full = "stream EVENTS has 3 of 3 messages"
	wantWords(t, surveyed(broker.SourceSurvey{Consumers: -1, Risks: []string{full, flow.KeepsAcknowledged}}),
		"work-queue retention", "messages wait", "waiting messages", "raise it")
	wantWords(t, surveyed(broker.SourceSurvey{Consumers: -1, Risks: []string{full}}), "raise it", "messages wait", "waiting messages")
	wantWords(t, surveyed(broker.SourceSurvey{Consumers: -1, Ready: 3, Risks: []string{full}}), "why so many messages wait")
}

func TestForQueue_advises_more_consumers_only_where_they_can_help(t *testing.T) {
	growing := func(members, limit int64) flow.Watch {
		return watchOf(func(s int64) flow.Sample {
			r := offsets(500+s, s)
			if limit > 0 {
				r = acks(500+s, limit, s, 0)
				r.Setup.Limit, r.Setup.LimitName, r.Setup.LimitIsShared = optional.Counted(limit), "MaxAckPending", true
			}
			r.Consumers = optional.Counted(members)
			return r
		})
	}
	wantWords(t, watched(growing(2, 0), nil), "Add consumers")
	wantWords(t, watched(growing(3, 0), nil), "Each partition has a consumer already", "Add consumers")
	wantWords(t, watched(growing(1, 5), nil), "Raise its MaxAckPending of 5", "Add consumers")

	r := newRabbit()
	r.makeSingleActive()
	r.before.Queues[0].Ready, r.before.Queues[0].Messages = 9000, 9000
	r.now.Queues[0].Ready, r.now.Queues[0].Messages = 9500, 9500
	r.lose(9000, 9500)
	r.now.Queues[0].Arguments["x-message-ttl"], r.now.Queues[0].Arguments["x-max-length"] = 60000.0, 10000.0
	wantWords(t, r.report(), "More consumers do not help", "Add consumers", "tart more")
}

func TestForQueue_says_when_more_members_do_not_help(t *testing.T) {
	for name, c := range map[string]struct {
		lags    []int64
		members int64
		want    string
	}{
		"room for members":         {[]int64{900, 800, 1000}, 2, "Add consumers"},
		"a member for each":        {[]int64{900, 800, 1000}, 3, "Each partition has a consumer"},
		"a single partition":       {[]int64{5000}, 1, "Each partition has a consumer"},
		"a hot partition":          {[]int64{200, 4000, 250, 200, 250, 200}, 2, "Partition orders/1 has most of the lag"},
		"two that differ a little": {[]int64{1200, 800}, 1, "Add consumers"},
	} {
		t.Run(name, func(t *testing.T) {
			slow := watchOf(func(s int64) flow.Sample {
				sample := flow.Sample{Consumers: optional.Counted(c.members), Finished: optional.Counted(s * int64(len(c.lags))), ReadyHasUnsettled: true}
				for i, lag := range c.lags {
					at, backlog := optional.Counted(s), lag+4*s
					sample.Ready = optional.Counted(sample.Ready.Or(0) + backlog)
					sample.Partitions = append(sample.Partitions, flow.Partition{Name: fmt.Sprint("orders/", i), Owner: "a", Backlog: backlog, End: backlog + s, Offset: at, Finished: at})
				}
				return sample
			})
			wantLines(t, watched(slow, nil).Lagging, c.want)
		})
	}
}
