package queuestate

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

func TestAWorkerThatNeverStartsAlarmsUnlessItsQueueWasAbandonedBefore(t *testing.T) {
	for name, c := range map[string]struct {
		isNew   bool
		backlog int64
		kinds   []string
	}{
		"a new queue":          {true, 5, []string{"stalled"}},
		"an empty one":         {false, 0, []string{"stalled"}},
		"one that nobody read": {false, 500_000, nil},
		"one whose worker died shortly before serve came": {false, 500, []string{"stalled"}},
	} {
		s := newSite(name)
		s.guessed = true
		s.consumers = 0
		s.isNew = c.isNew
		s.ready = c.backlog
		s.run(240, func(s *site) { s.ready += min(s.second, 1) })
		s.want(t, c.kinds...)
		if c.kinds == nil && len(s.status.Warnings) == 0 {
			t.Errorf("nothing says why %s does not alarm", name)
		}
	}
}

func TestAQueueThatVanishesAlarmsIfItWasInUseAndHasAStableName(t *testing.T) {
	for _, c := range []struct {
		queue string
		gap   float64
		kinds []string
	}{
		{"cache-sync", 3, []string{"stalled"}},
		{"retired", 1e9, nil},
		{"events.594ed04a-b226-4c2e-9b0e-a79f0cdecc7f", 3, nil},
	} {
		s := newSite(c.queue)
		s.queue.Queue = c.queue
		s.run(600, prompt(c.gap))
		s.trouble = incident.Deleted
		s.run(900, func(*site) {})
		s.want(t, c.kinds...)
		if forgotten := s.queue.Track.Trouble == incident.Deleted; forgotten != (c.kinds == nil) {
			t.Errorf("%s: %+v", c.queue, s.queue.Track)
		}
		s.trouble = ""
		s.run(1200, prompt(c.gap))
		if c.kinds != nil && (len(s.list.Ended) != 1 || !strings.Contains(s.list.Ended[0].Ending(), "may have dropped")) {
			t.Errorf("%s is back: %v", c.queue, s.announced)
		}
	}
}

func TestAQueueThatVanishesDuringItsAlarmHasNotCaughtUp(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.run(600, prompt(3))
		s.run(900, func(s *site) { stoppages["a dead consumer"](s, 3) })
		s.trouble = incident.Deleted
		s.run(1500, func(*site) {})
		s.want(t, "stalled")
	})
}

func TestAFlowingQueueNamesTheRejectionsThatServeCannotFollow(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.run(300, prompt(1))
		healthy := s.status.Reason
		s.run(600, func(s *site) {
			s.ready += 2
			s.finish(2)
			s.totals.Delivered++
		})
		if strings.Contains(healthy, "reject") || !strings.Contains(s.status.Reason, "reject about 60 a minute") {
			t.Errorf("first %q, then %q", healthy, s.status.Reason)
		}
	})
}

func TestOnlyAGroupWithASuccessorIsLeftBehindSilently(t *testing.T) {
	for name, appearsAt := range map[string]int64{"a deploy": 1790, "a tenant that came long ago": 60, "one that comes during the alarm": 2200} {
		old, other := newSite(name), newSite(name)
		old.queue.Queue = "config/pod-80cd0b55-11fb-4ebb-be9c-a207ec298a2b"
		other.queue.Queue = "config/pod-594ed04a-b226-4c2e-9b0e-a79f0cdecc7f"
		other.second = appearsAt
		other.isNew = true
		old.run(2400, func(s *site) {
			runsWhile(20, func(second int64) bool { return second < 1800 })(s)
			other.run(s.second, prompt(20))
			MarkReplaced(map[incident.Source]*Queue{old.queue.Source: &old.queue, other.queue.Source: &other.queue})
		})
		if silent := len(old.announced) == 0; silent != (name == "a deploy") || len(old.announced) > 1 {
			t.Errorf("%s: %v, %+v", name, old.announced, old.status)
		}
	}
}

// countdowns has a consumer that keeps each message for so long. With retries, each is published again so often.
func countdowns(gap float64, seconds int64, retries int) func(*site) {
	due := map[int64][]int{}
	return func(s *site) {
		left := due[s.second]
		delete(due, s.second)
		s.totals.Unsettled -= int64(len(left))
		s.finished += int64(len(left))
		if s.happens(gap) {
			left = append(left, retries+1)
		}
		for _, n := range left {
			if n > 0 {
				due[s.second+seconds] = append(due[s.second+seconds], n-1)
				s.totals.Delivered++
				s.totals.Unsettled++
			}
		}
	}
}

func TestDelayedTasksAreSilentUntilTheirWorkerDies(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.delaysTasks = true
		s.run(hour, countdowns(15, 240, 0))
		s.want(t)
		s.ready = s.totals.Unsettled
		s.totals.Unsettled = 0
		s.run(hour+180, func(s *site) { stoppages["a dead consumer"](s, 15) })
		s.want(t, "stalled")
	})
}

func TestRetriesThatAcknowledgeEachFailureGiveNoOver(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.delaysTasks = true
		s.run(faultAt, prompt(6))
		s.run(faultAt+960, countdowns(6, 180, 2))
		if len(s.announced) != 1 {
			t.Errorf("%v: %+v", s.announced, s.status)
		}
		s.ready = s.totals.Unsettled
		s.totals.Unsettled = 0
		s.run(faultAt+1200, prompt(6))
		s.want(t, s.announced[0], "over")
	})
}

func TestARetryTopicMayWaitAsLongAsItsNameSays(t *testing.T) {
	s := newSite("retry")
	s.queue.Queue = "mails-retry-240000/mailer"
	s.run(hour, onKafka(inBatches(20, 240, 1)))
	s.want(t)
	if s.status.MaxWait() != 6*time.Minute {
		t.Errorf("%+v", s.status)
	}
}

func TestHeldMessagesKeepAnAlarmOpenAndHideNoRelapse(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.run(600, piling)
		s.held = 1
		s.run(2*hour, prompt(1))
		s.want(t, "stuck")
		if !s.status.Holding {
			t.Errorf("%+v", s.status)
		}
		s.run(2*hour+300, piling)
		s.held = 0
		s.run(3*hour, prompt(1))
		s.want(t, "stuck", "stuck", "over")
	})
}

func TestResetOffsetsAreNoRecovery(t *testing.T) {
	s := newSite("reset")
	s.partitions = []partitionLog{{}}
	log := &s.partitions[0]
	works := func(*site) {
		log.end++
		log.commit = log.end
	}
	s.run(faultAt, works)
	s.consumers = 0
	s.run(900, func(*site) { log.end++ })
	log.commit = log.end
	s.run(1500, func(*site) {})
	s.want(t, "stalled")
	s.consumers = 1
	s.run(1800, works)
	s.want(t, "stalled", "over")
}

func TestAWaitGoesOnAcrossAGapInWhichNothingWasFinished(t *testing.T) {
	s := newSite("gap")
	s.maxWait = 20 * time.Minute
	s.run(faultAt, prompt(2))
	s.run(faultAt+600, piling)
	s.restartServe(t, 300)
	s.run(faultAt+1320, piling)
	s.want(t, "stuck")
}

func TestShortWaitsGiveNoOverWhileTheBacklogGrows(t *testing.T) {
	s := newSite("republished")
	s.run(600, piling)
	s.run(900, func(s *site) {
		backlog := s.ready
		s.finish(18)
		s.ready = backlog + 1
	})
	s.want(t, "stuck")
	if s.status.Wait() > time.Minute || !strings.Contains(s.status.Reason, "has grown") {
		t.Errorf("%+v", s.status)
	}
}
