package queuestate

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

func TestACrashLoopIsNotSaidToLoseMessages(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.run(40*minute, func(s *site) {
			crashLoop(s)
			if strings.Contains(s.status.Reason, "broker") {
				t.Fatal(s.status.Reason)
			}
		})
		if ending := s.list.Ended[0].Ending(); s.alarms() != 1 || strings.Contains(ending, "broker") {
			t.Errorf("%v: %s", s.announced, ending)
		}
	})
}

func TestOneUnreadPartitionIsNamedInAGroupWithoutMembers(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.run(faultAt, onKafka(inBatches(1, 5, 0)))
		stuckAt := s.partitions[2].commit
		s.run(faultAt+180, func(s *site) {
			inBatches(1, 5, 0)(s)
			s.partitions[2].commit = stuckAt
		})
		if s.alarms() != 1 || !strings.Contains(s.status.Reason, "Partition orders/2") {
			t.Errorf("%v: %s", s.announced, s.status.Reason)
		}
	})
}

func TestAQueueWhoseRecordsWereDeletedHasNotCaughtUp(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.run(faultAt, onKafka(prompt(2)))
		down := runsWhile(2, func(int64) bool { return false })
		s.run(700, down)
		s.logStart = s.partitions[0].end
		s.run(1200, down)
		s.run(1500, prompt(2))
		s.want(t, "stalled", "over")
		if ending := s.list.Ended[0].Ending(); strings.Contains(ending, "caught up") || !strings.Contains(ending, "has deleted unread messages") {
			t.Error(ending)
		}
	})
}

func TestReplayedMessagesDoNotPassForRetriesUntilTheNextLook(t *testing.T) {
	s := &site{}
	q := Queue{Track: Track{AnsweredAt: s.now(), AskedAt: s.now(), Held: 48}}
	q.Track.Baseline = &baseline{Sample: flow.Sample{Finished: optional.Counted(0), DelayedOrHeld: 50}}
	q.GlanceBeside(incident.Queue{Consumers: 1}, s.now())
	if status, _ := q.Judge(nil, s.now()); status.AllRetrying() != 2 {
		t.Errorf("%d are retrying", status.AllRetrying())
	}
}
