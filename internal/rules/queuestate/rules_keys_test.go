package queuestate

import (
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/consumer/report"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// blockedKey has one partition on Kafka, whose first record waits in place. Each second brings a record of its key, and
// two of other keys.
func blockedKey(s *site, othersFlow bool) {
	if s.partitions == nil {
		s.partitions = []partitionLog{{}}
	}
	p := &s.partitions[0]
	p.end += 2
	if othersFlow {
		p.commit = p.end
		s.behindKey++
	}
}

func TestRecordsBehindABlockedKeyRaiseNoAlarm(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.run(60*minute, func(s *site) { blockedKey(s, true) })
		s.want(t)
		if s.status.State != Flowing || s.status.Backlog != 0 || s.status.BehindKey < 3500 {
			t.Errorf("%+v", s.status)
		}

		s.queue.GlanceBeside(incident.Queue{Consumers: 1, Ready: s.status.BehindKey + 2}, s.now())
		if status, _ := s.queue.Judge(nil, s.now()); status.Backlog != 2 {
			t.Errorf("with a depth, %d are waiting", status.Backlog)
		}
	})
}

func TestAPartitionWithABlockedKeyCanStillBeStuck(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.run(faultAt+180, func(s *site) { blockedKey(s, s.second < faultAt) })
		s.want(t, "stuck")
		if strings.Contains(s.status.Reason, "ledger") {
			t.Error(s.status.Reason)
		}
	})
}

func TestAFullLedgerAlarmsEvenIfAHoldBeganWithIt(t *testing.T) {
	for _, held := range []int64{0, 1500} {
		eachSeed(t, func(s *site) {
			s.run(faultAt, func(s *site) { blockedKey(s, true) })
			s.isLedgerFull, s.held = true, held
			s.run(faultAt+90, func(s *site) { blockedKey(s, false) })
			s.want(t, "stuck")
			s.restartServe(t, 0)
			s.run(faultAt+600, func(s *site) { blockedKey(s, false) })
			if !strings.Contains(s.status.Reason, "partition orders/0, blocked keys have filled the ledger") || !strings.Contains(s.status.Advice, "holdfast park") {
				t.Errorf("%+v", s.status)
			}

			s.isLedgerFull, s.held = false, 0
			s.run(faultAt+1200, func(s *site) { blockedKey(s, true) })
			if s.announced[len(s.announced)-1] != "over" {
				t.Errorf("%v", s.announced)
			}
		})
	}
}

func TestALedgerThatIsFullNowAndThenRaisesNoAlarm(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.run(30*minute, func(s *site) {
			s.isLedgerFull = s.second%60 < 40
			blockedKey(s, !s.isLedgerFull)
		})
		s.want(t)
	})
}

func TestTheAlarmOfAHeldRecordTellsOfLossesBehindIt(t *testing.T) {
	for _, deleted := range []int64{0, 100} {
		eachSeed(t, func(s *site) {
			s.held = 1
			s.run(faultAt, func(s *site) { blockedKey(s, true) })
			s.deletedBehindKey = deleted
			s.run(faultAt+60, func(s *site) { blockedKey(s, true) })
			s.want(t, "held")
			if !strings.Contains(s.status.Reason, "behind a blocked key") || strings.Contains(s.status.Reason, "has deleted") != (deleted > 0) {
				t.Error(s.status.Reason)
			}
		})
	}
}

func TestAReplicaThatIsBlockedByKeysExplainsALateQueue(t *testing.T) {
	for name, c := range map[string]struct {
		condition string
		finishes  int64
		want      []string
	}{
		"the queue has stopped":     {"failing", 0, []string{"stuck"}},
		"other replicas do enough":  {"well", 2, nil},
		"it waits for a dependency": {"waiting", 0, []string{"failing"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := &site{consumers: 1, totals: flow.Sample{Unsettled: 24}}
			s.run(300, func(s *site) {
				s.ready += 2
				s.finish(c.finishes)
				state := report.Consumer{Instance: "a", Condition: c.condition, BlockedByKeysSeconds: s.second + 1, FailureSeconds: 200}
				s.queue.Replicas = replicas{{Consumer: state, At: s.now()}}
			})
			s.want(t, c.want...)
			warns := slices.ContainsFunc(s.status.Warnings, func(w string) bool { return strings.Contains(w, "wait for their key") })
			if warns != (c.condition != "waiting") || strings.Contains(s.status.Reason, "wait for their key") != (s.status.State == Stuck) {
				t.Errorf("%+v", s.status)
			}
		})
	}
}

func TestMessagesWithConsumersThatKeepAnOrderMayHaveFailed(t *testing.T) {
	for name, c := range map[string]struct {
		totals flow.Sample
		want   queues.FailedCount
	}{
		"some are with them": {flow.Sample{Unsettled: 3, KeepsOrder: true}, queues.CountFailed(incident.Unknown)},
		"none is with them":  {flow.Sample{KeepsOrder: true}, queues.FailedCount{}},
		"there is no order":  {flow.Sample{Unsettled: 3}, queues.FailedCount{}},
	} {
		s := &site{consumers: 1, totals: c.totals}
		s.run(300, func(*site) {})
		isExplained := strings.Contains(s.status.Reason, "keep an order")
		if s.status.HeldInPlace != c.want || isExplained != c.want.FailedAtLeast {
			t.Errorf("%s: %+v", name, s.status)
		}
	}
}

func TestReportsCountWhatIsHeldInPlace(t *testing.T) {
	for name, c := range map[string]struct {
		postponed, held int64
		want            queues.FailedCount
		alarms          []string
	}{
		"none":      {0, 0, queues.FailedCount{}, nil},
		"held":      {0, 2, queues.CountFailed(2), []string{"failing"}},
		"postponed": {1, 0, queues.FailedCount{}, []string{"failing"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := &site{consumers: 2, totals: flow.Sample{Unsettled: 3, KeepsOrder: true}} // RabbitMQ may count one replica twice
			s.run(300, func(s *site) {
				s.ready += 2
				s.finish(2) // other keys flow
				state := report.Consumer{Instance: "a", Condition: "well", RecentDone: 120, HeldInPlace: c.held, PostponedInPlace: c.postponed, InPlaceSeconds: s.second + 1}
				s.queue.Replicas = replicas{{Consumer: state, At: s.now()}}
			})
			s.want(t, c.alarms...)
			if s.status.HeldInPlace != c.want {
				t.Errorf("%+v", s.status)
			}
		})
	}
}
