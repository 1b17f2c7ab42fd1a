package doctor

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/store"
)

const day = 24 * time.Hour

// healthyOtherBroker is a healthy broker other than RabbitMQ. Its first source has the most generous
// limits, and little is known of the second.
func healthyOtherBroker() *Facts {
	return &Facts{Now: now, Broker: &BrokerFacts{Product: "a broker", Survey: broker.Survey{Product: "a broker", Sources: []broker.SourceSurvey{
		{
			Queue: "ORDERS/billing", Ready: 3, Unsettled: 2, Consumers: -1, Oldest: time.Minute, Retention: 7 * day, Expires: 31 * day,
			NativeLimit: 100, Dead: "orders-dead", ParkedRetention: 14 * day,
		},
		{Queue: "MAIL/send", Consumers: -1},
	}}}}
}

// otherBrokerFaults are the faults of a broker other than RabbitMQ, each in one that is healthy otherwise.
var otherBrokerFaults = map[string]func(*broker.Survey, *broker.SourceSurvey){
	"HF120": func(_ *broker.Survey, s *broker.SourceSurvey) { s.Err = fmt.Errorf("%w: gone", broker.ErrMissing) },
	"HF121": func(_ *broker.Survey, s *broker.SourceSurvey) { s.Stranded = []string{"17", "18"} },
	"HF122": func(_ *broker.Survey, s *broker.SourceSurvey) { s.DeadErr = broker.ErrUnrouted },
	"HF123": func(_ *broker.Survey, s *broker.SourceSurvey) {
		s.DeadBounds = []string{"it keeps messages for 4 days"}
	},
	"HF124": func(_ *broker.Survey, s *broker.SourceSurvey) { s.NativeLimit = (holdfast.Policy{}).Attempts() },
	"HF125": func(_ *broker.Survey, s *broker.SourceSurvey) { s.ParkedErr = broker.ErrMismatch },
	"HF126": func(v *broker.Survey, s *broker.SourceSurvey) {
		s.ParkedBounds = []string{"stream holdfast-parked drops messages after 1h"}
		v.Sources[1].ParkedBounds = s.ParkedBounds // one place of both, and so one finding
	},
	"HF127": func(_ *broker.Survey, s *broker.SourceSurvey) { s.Parked, s.ParkedOldest = 2, 14*day-time.Hour },
	"HF128": func(_ *broker.Survey, s *broker.SourceSurvey) { s.Parked, s.ParkedOldest = 2, 2*day },
	"HF129": func(_ *broker.Survey, s *broker.SourceSurvey) { s.Stopped, s.Consumers = "paused for 1h more", 0 },
	"HF130": func(_ *broker.Survey, s *broker.SourceSurvey) { s.Consumers = 0 },
	"HF131": func(_ *broker.Survey, s *broker.SourceSurvey) {
		s.Risks = []string{"the stream has 1000 of 1000 messages"}
	},
	"HF132": func(_ *broker.Survey, s *broker.SourceSurvey) { s.Oldest = 6 * day },
	"HF133": func(_ *broker.Survey, s *broker.SourceSurvey) { s.Expires = time.Hour },
	"HF136": func(_ *broker.Survey, s *broker.SourceSurvey) { s.Unread = "no member reads its copies" },
	"HF138": func(v *broker.Survey, _ *broker.SourceSurvey) { v.DeadLetters = map[string]int{"DLQ": 3} },
	"HF139": func(v *broker.Survey, s *broker.SourceSurvey) {
		v.RedrivePolicies, v.AvoidsLimit = true, true
		s.OtherClient = true
		s.NativeLimit = 0
	},
	"HF134": func(v *broker.Survey, _ *broker.SourceSurvey) {
		v.Trouble = []string{"stream ORDERS: it has no leader"}
	},
}

// watchedFaults are the faults that only a watch shows.
var watchedFaults = map[string]func(*Facts){
	"HF135": func(f *Facts) { watchPartition(f, 11, time.Hour, false) },
	"HF137": func(f *Facts) {
		watchFirstSource(f, 11, flow.Sample{
			Ready: optional.Counted(0), Mark: optional.Counted(7), Unsettled: 1, Repeating: 1, Rounds: 12,
			Setup: flow.Setup{Timeout: 30 * time.Second, TimeoutName: "AckWait"},
		})
	},
}

// watchFirstSource repeats a sample once a second.
func watchFirstSource(f *Facts, samples int, sample flow.Sample) {
	var w flow.Watch
	for second := range samples {
		sample.TakenAt = now.Add(time.Duration(second) * time.Second)
		w.Samples = append(w.Samples, sample)
	}
	f.Broker.Watches = map[string]flow.Watch{f.Broker.Survey.Sources[0].Queue: w}
}

// watchPartition gives the first source a partition that stays at a record of some age.
func watchPartition(f *Facts, samples int, age time.Duration, isFull bool) {
	at := optional.Counted(5)
	f.Broker.Survey.Sources[0].PartitionAges = map[string]time.Duration{"orders/0": age}
	watchFirstSource(f, samples, flow.Sample{
		Ready: optional.Counted(3), Consumers: optional.Counted(1), Finished: at, ReadyHasUnsettled: true,
		Partitions: []flow.Partition{{Name: "orders/0", Owner: "a", Backlog: 3, End: 8, Offset: at, Finished: at, IsFull: isFull}},
	})
}

func TestAFullLedgerIsFoundWithoutTimeToWatch(t *testing.T) {
	for _, c := range []struct {
		isFull bool
		age    time.Duration
		want   int
	}{{true, time.Hour, 1}, {true, time.Second, 0}, {false, time.Hour, 0}} {
		f := healthyOtherBroker()
		watchPartition(f, 1, c.age, c.isFull)
		if found := Examine(f).Findings; len(found) != c.want || c.want > 0 && (found[0].ID != "HF135" || found[0].Severity != Error) {
			t.Errorf("%+v: %+v", c, found)
		}
	}
}

func TestAFullSharedLimitIsAFindingOnlyIfItLasts(t *testing.T) {
	for name, c := range map[string]struct {
		sinceAck, waited time.Duration
		want             int
	}{
		"redelivered for ever":       {time.Hour, time.Hour, 1},
		"behind, and moving":         {11 * time.Second, time.Hour, 0},
		"a burst after a quiet hour": {time.Hour, time.Second, 0},
	} {
		f := healthyOtherBroker()
		f.Broker.Survey.Sources[0].Oldest = c.waited
		watchFirstSource(f, 11, flow.Sample{
			Ready: optional.Counted(21), Mark: optional.Counted(7), Unsettled: 3, Repeating: 3, Past: flow.Past{SinceFinished: c.sinceAck},
			Setup: flow.Setup{Limit: optional.Counted(3), LimitName: "MaxAckPending", LimitIsShared: true, Timeout: 30 * time.Second, TimeoutName: "AckWait"},
		})
		if found := Examine(f).Findings; len(found) != c.want || c.want > 0 && (found[0].ID != "HF129" || found[0].Severity != Error) {
			t.Errorf("%s: %+v", name, found)
		}
	}
}

func TestAHealthyOtherBrokerGivesNoFinding(t *testing.T) {
	r := Examine(healthyOtherBroker())
	if len(r.Findings) > 0 || r.Ran != len(brokerChecks) {
		t.Errorf("%d of %d checks ran: %+v", r.Ran, len(brokerChecks), r.Findings)
	}
}

func TestEveryFaultOfOtherBrokersIsFoundByOneCheck(t *testing.T) {
	for _, c := range brokerChecks {
		t.Run(c.ID, func(t *testing.T) {
			f := healthyOtherBroker()
			switch survey := &f.Broker.Survey; {
			case otherBrokerFaults[c.ID] != nil:
				otherBrokerFaults[c.ID](survey, &survey.Sources[0])
			case watchedFaults[c.ID] != nil:
				watchedFaults[c.ID](f)
			default:
				t.Fatal("no fault shows that it finds anything")
			}
			found := Examine(f).Findings
			if len(found) != 1 || found[0].ID != c.ID {
				t.Fatalf("want one of %s: %+v", c.ID, found)
			}
			wantCompleteFinding(t, found[0])
		})
	}
}

func TestAForbiddenSourceIsAWarning(t *testing.T) {
	f := healthyOtherBroker()
	f.Broker.Survey.Sources[0].Err = fmt.Errorf("%w: no", broker.ErrPermission)
	if found := Examine(f).Findings; len(found) != 1 || found[0].Severity != Warning {
		t.Errorf("found %+v", found)
	}
}

func TestDeliveryLimitIsComparedWithTheBackoffSchedule(t *testing.T) {
	f := healthyOtherBroker()
	f.Broker.Survey.Sources[0].NativeLimit = 3
	f.Service = &ServiceFacts{Rungs: []time.Duration{time.Second}}
	for _, found := range Run(f, brokerChecks).Findings {
		t.Errorf("two attempts are within three deliveries: %+v", found)
	}
}

func TestWhatTheBrokerCannotTellIsBlindAndNoFinding(t *testing.T) {
	f := healthyOtherBroker()
	f.Blind = []string{"something else"}
	f.Broker.Survey.Unknown = []string{"how much it may store"}
	f.Broker.Survey.Sources[1].Unknown = []string{"how old the oldest is"}
	r := Examine(f)
	want := []string{"something else", "how much it may store", `queue "MAIL/send": how old the oldest is`}
	if len(r.Findings) > 0 || !slices.Equal(r.Blind, want) {
		t.Errorf("found %+v, blind to %q", r.Findings, r.Blind)
	}
}

func TestInboxAgeIsComparedWithParkedMessagesOnAnyBroker(t *testing.T) {
	f := healthyOtherBroker()
	f.Broker.Survey.Sources[0].Parked = 2
	f.Broker.Survey.Sources[0].ParkedOldest = 20 * time.Hour
	f.Store = &StoreFacts{Inboxes: []store.InboxStatus{{Consumer: "billing", Count: 10, Oldest: time.Hour}}}
	found := Examine(f).Findings
	if len(found) != 2 || found[0].ID != "HF110" {
		t.Errorf("found %+v", found)
	}
}

func TestParkedMessagesAreMentionedAtOnce(t *testing.T) {
	for oldest, want := range map[time.Duration]Severity{0: Info, time.Minute: Info, 2 * day: Warning} {
		f := healthyOtherBroker()
		f.Broker.Survey.Sources[0].Parked, f.Broker.Survey.Sources[0].ParkedOldest = 1589, oldest
		if found := Examine(f).Findings; len(found) != 1 || found[0].Severity != want {
			t.Errorf("after %v: %+v", oldest, found)
		}
	}
}

func TestTheSuggestedListHasTheNamespace(t *testing.T) {
	for namespace, want := range map[string]string{"holdfast": "holdfast parked S/C", "shop": "holdfast parked --namespace shop S/C"} {
		f := &Facts{Names: Names{Namespaces: []string{namespace}}}
		if got := listParkedCommand(f, &broker.SourceSurvey{Queue: "S/C"}); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
