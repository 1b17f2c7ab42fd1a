package findings

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// These make the samples of three kinds of broker. second is the time since the watch began.

var ackWait = flow.Setup{Timeout: 30 * time.Second, TimeoutName: "AckWait"}

func counts(waiting, inFlight int64) flow.Sample {
	return flow.Sample{Ready: optional.Counted(waiting), Unsettled: inFlight, Setup: ackWait}
}

func offsets(lag, committed int64) flow.Sample {
	at := optional.Counted(committed)
	return flow.Sample{
		Ready: optional.Counted(lag), Consumers: optional.Counted(1), Finished: at, ReadyHasUnsettled: true,
		Partitions: []flow.Partition{
			{Name: "orders/0", Owner: "a", Backlog: lag / 2, Offset: at, Finished: optional.Counted(committed / 2)},
			{Name: "orders/1", Owner: "b", Backlog: lag - lag/2, Offset: at, Finished: optional.Counted(committed - committed/2)},
			{Name: "orders/2", Owner: "b", Offset: optional.Counted(0), Finished: optional.Counted(0)},
		},
	}
}

func acks(waiting, inFlight, acked, redeliveries int64) flow.Sample {
	r := counts(waiting, inFlight)
	r.Mark, r.Finished, r.Repeats = optional.Counted(acked), optional.Counted(acked+redeliveries), redeliveries
	r.Consumers, r.Clients = optional.Counted(min(inFlight, 1)), flow.Clients{Requests: optional.Counted(0), Unlisted: true}
	return r
}

func watchOf(at func(second int64) flow.Sample) (w flow.Watch) {
	for second := range int64(11) {
		r := at(second)
		r.TakenAt = time.Unix(1_800_000_000+second, 0)
		w.Samples = append(w.Samples, r)
	}
	return w
}

func watched(w flow.Watch, change func(*broker.SourceSurvey)) QueueReport {
	s := broker.SourceSurvey{Queue: "orders", Consumers: -1, AckWait: 30 * time.Second, AckWaitName: "ack wait", Retention: 96 * time.Hour}
	if change != nil {
		change(&s)
	}
	facts := &doctor.Facts{Broker: &doctor.BrokerFacts{Survey: broker.Survey{Sources: []broker.SourceSurvey{s}}, Watches: map[string]flow.Watch{s.Queue: w}}}
	return ForQueue(facts, doctor.Examine(facts), "", s.Queue)
}

func TestWatch_says_each_symptom_in_words(t *testing.T) {
	for want, at := range map[string]func(int64) flow.Sample{
		"no consumer seems to be receiving":     func(int64) flow.Sample { return counts(20, 0) },
		"nobody consumes the queue":             func(int64) flow.Sample { return acks(20, 0, 7, 0) },
		"8 messages has not shrunk":             func(int64) flow.Sample { return counts(0, 8) },
		"nothing has been finished for 10 s":    func(s int64) flow.Sample { return acks(20+s, 8, 7, 0) },
		"The same messages come again":          func(s int64) flow.Sample { return counts(s%2*3, 3-s%2*3) },
		"why it rejects them":                   func(s int64) flow.Sample { return acks(0, 1, s, 50*s) },
		"raise its AckWait of 30s":              func(s int64) flow.Sample { return acks(90-s, 8, s, s/3) },
		"takes longer than its AckWait of 30s":  func(s int64) flow.Sample { return acks(0, 8, 0, s/9*8) },
		"stays at offset 40":                    func(s int64) flow.Sample { return offsets(5+s, 40) },
		"90 messages, 40 more than 10s ago":     func(s int64) flow.Sample { return offsets(50+4*s, s) },
		"faster than its consumers finish them": func(s int64) flow.Sample { return counts(50+4*s-s%2*5, 2) },
		"would take about 1h":                   func(s int64) flow.Sample { return offsets(3610-s, s) },
		"may be delivered twice":                func(s int64) flow.Sample { return counts(0, 100-s) },
		"that the sender or the queue delays":   func(int64) flow.Sample { return flow.Sample{Ready: optional.Counted(0), Scheduled: 4} },
		"3 messages that will be tried again":   func(int64) flow.Sample { return flow.Sample{Ready: optional.Counted(0), DelayedOrHeld: 3} },
	} {
		report := watched(watchOf(at), nil)
		wantLines(t, report.Lagging, want)
		if report.AllClear() != "" {
			t.Errorf("%s: it ends with %q", want, report.AllClear())
		}
	}
}

func TestWatch_has_no_such_words_for_a_healthy_queue(t *testing.T) {
	for name, at := range map[string]func(int64) flow.Sample{
		"idle":                     func(int64) flow.Sample { return counts(0, 0) },
		"busy":                     func(s int64) flow.Sample { return counts(s%3, 4+s%2) },
		"draining":                 func(s int64) flow.Sample { return counts(900-50*s, 10) },
		"too fast to be in flight": func(s int64) flow.Sample { return counts(900-50*s, 0) },
		"steady":                   func(s int64) flow.Sample { return acks(3, 1, s, 0) },
		"a burst":                  func(s int64) flow.Sample { return acks(min(s/4, 1)*(200-10*s), 1, s, 0) },
		"commits every 5 seconds":  func(s int64) flow.Sample { return offsets(10+(s+1)%5*100, (s+1)/5*500) },
	} {
		if report := watched(watchOf(at), nil); len(report.Lagging) > 0 || !strings.Contains(report.AllClear(), "backlog") {
			t.Errorf("%s: %+v", name, report)
		}
	}
}

func TestSettings_that_warn_rule_out_an_all_clear_and_causes_only_explain(t *testing.T) {
	reportOf := func(sample flow.Sample, settings flow.Settings) QueueReport {
		facts := &doctor.Facts{Broker: &doctor.BrokerFacts{
			Survey:  broker.Survey{Sources: []broker.SourceSurvey{{Queue: "orders", Consumers: -1}}},
			Watches: map[string]flow.Watch{"orders": watchOf(func(int64) flow.Sample { return sample })}, Settings: map[string]flow.Settings{"orders": settings},
		}}
		return ForQueue(facts, doctor.Examine(facts), "", "orders")
	}
	cause := flow.Settings{Causes: []string{"a rate limit"}}
	wantLines(t, reportOf(counts(9, 1), cause).Lagging, "a rate limit")
	if report := reportOf(counts(0, 0), cause); report.AllClear() == "" {
		t.Errorf("a cause without a problem: %+v", report)
	}
	if report := reportOf(counts(0, 0), flow.Settings{Warnings: []string{"interest retention"}}); report.AllClear() != "" {
		t.Errorf("a warning: %+v", report)
	}
}

func TestWatch_says_that_it_could_not_look(t *testing.T) {
	for want, w := range map[string]flow.Watch{
		"denied":            {Err: errors.New("denied")},
		"stopped answering": {Samples: []flow.Sample{counts(20, 0)}, Err: errors.New("timeout")},
	} {
		report := watched(w, nil)
		wantLines(t, report.NotChecked, doctor.WhetherItMoves, want)
		if report.AllClear() != "" {
			t.Errorf("%s: %+v", want, report)
		}
	}
}

func TestForQueue_gives_no_all_clear_near_a_limit_or_with_a_setting_that_deletes(t *testing.T) {
	idle := watchOf(func(int64) flow.Sample { return counts(0, 0) })
	draining := watchOf(func(s int64) flow.Sample { return acks(100-s, 1, s, 0) })
	expiring := watchOf(func(s int64) flow.Sample { return counts(60-s%2, 0) })
	withBacklog := func(arguments management.Arguments, change func(*management.Queue)) QueueReport {
		r := newRabbit()
		r.each(func(s *management.Snapshot) {
			q := &s.Queues[0]
			q.Arguments, q.Ready, q.Messages = arguments, 16, 16
			q.Totals.Published += 16
			change(q)
		})
		return r.report()
	}
	unchanged := func(*management.Queue) {}
	for want, report := range map[string]QueueReport{
		"after 5 seconds without":      watched(idle, func(s *broker.SourceSurvey) { s.Expires = 5 * time.Second }),
		"after 31d without a consumer": watched(idle, func(s *broker.SourceSurvey) { s.Expires = 31 * 24 * time.Hour }),
		"near that limit":              watched(draining, func(s *broker.SourceSurvey) { s.Unsettled, s.UnsettledLimit = 95, 100 }),
		"so some may expire first":     watched(draining, func(s *broker.SourceSurvey) { s.Retention = time.Minute }),
		"has waited for 1m, so":        watched(expiring, func(s *broker.SourceSurvey) { s.Retention = time.Minute }),
		"with 16 of 20 messages":       withBacklog(management.Arguments{"x-max-length": 20.0}, unchanged),
		"its TTL of 10s":               withBacklog(management.Arguments{"x-message-ttl": 10000.0}, unchanged),
		"it drains slowly":             withBacklog(nil, func(q *management.Queue) { q.Ready, q.Messages = 9000, 9000 }),
		"its last consumer leaves":     withBacklog(nil, func(q *management.Queue) { q.Delete = true }),
	} {
		lines := report.Lagging
		if worst := report.Worst(); worst != nil {
			lines = append(lines, worst.Summary)
		}
		wantLines(t, lines, want)
		if report.AllClear() != "" {
			t.Errorf("%s: it ends with %q", want, report.AllClear())
		}
	}
}

func TestForQueue_advises_first_on_saving_what_a_loss_has_left(t *testing.T) {
	standing := watchOf(func(int64) flow.Sample { return offsets(340, 800) })
	report := watched(standing, func(s *broker.SourceSurvey) {
		s.Risks, s.ResetSteps = []string{"offsets 45 to 799 were deleted"}, []string{"Stop its consumers.", "Reset the group."}
	})
	if remedy := report.Worst().Remedy; remedy[0] != "Stop its consumers." || remedy[1] != "Reset the group." || len(report.Lagging) > 0 {
		t.Errorf("%+v", report)
	}
}

func TestAReport_does_not_contradict_what_serve_has_found(t *testing.T) {
	for name, at := range map[string]func(int64) flow.Sample{
		"well": func(s int64) flow.Sample { return acks(3, 1, s, 0) },
		"slow": func(s int64) flow.Sample { return offsets(3610-s, s) },
	} {
		own, report := watched(watchOf(at), nil), watched(watchOf(at), nil)
		if report.DeferTo(queuestate.Flowing); report.AllClear() != own.AllClear() || len(report.Lagging) != len(own.Lagging) {
			t.Errorf("%s, beside flowing: %+v", name, report)
		}
		if report.DeferTo(queuestate.Failing); report.AllClear() != "" || len(report.Lagging) > 0 {
			t.Errorf("%s, beside failing: %+v", name, report)
		}
	}
}
