package queuestate

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/consumer/report"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

func piling(s *site) { s.ready++ }

func TestAnIncidentWithSomeSuccessesHasNoFalseEnd(t *testing.T) {
	for name, c := range map[string]struct {
		act    func(*site)
		reason string
	}{
		"a third of the work": {func(s *site) { s.finish(s.second % 3 / 2) }, "the limit is"},
		"a crash loop": {func(s *site) {
			s.consumers = 0
			s.finish(3 * (s.second % 308 / 307))
		}, "Nobody consumes"},
		"a dead consumer, and a TTL": {func(s *site) {
			s.consumers = 0
			s.ready = min(s.ready, 40+s.random.Int64N(20))
		}, "Nobody consumes"},
		"one message circles": {func(s *site) {
			s.totals.Unsettled = 1
			s.totals.Delivered += 2
			s.totals.Redelivered += 2
			s.work(true)
		}, "requeued"},
		"overdue retries": {func(s *site) {
			s.totals.Overdue = 3
			s.work(true)
		}, "delay queues"},
		"all go round through a delay queue": {func(s *site) {
			s.ready += (s.second - faultAt) / 60
			s.totals.Delayed += s.ready
			s.work(true)
		}, "Most attempts fail"},
	} {
		t.Run(name, func(t *testing.T) {
			eachSeed(t, func(s *site) {
				s.run(faultAt, prompt(1))
				s.run(1800, func(s *site) {
					s.arrive(1.2, 1)
					c.act(s)
				})
				if len(s.announced) != 1 || s.firstAt > faultAt+330 || !strings.Contains(s.status.Reason, c.reason) {
					t.Errorf("%v after %d s: %+v", s.announced, s.firstAt-faultAt, s.status)
				}
			})
		})
	}
}

func TestAPersonCanEndAnAlert(t *testing.T) {
	for _, c := range []Change{{Action: Mute, States: []State{Stuck}}, {Action: Unwatch}, {Action: Accept}, {Action: MaxWait, For: 3 * time.Hour}} {
		eachSeed(t, func(s *site) {
			s.run(600, piling)
			s.steer(t, c)
			s.run(1500, piling)
			s.want(t, "stuck", "over")
			if ending := s.list.Ended[0].Ending(); strings.Contains(ending, "has caught up") {
				t.Errorf("%s: %s", c.Action, ending)
			}
		})
	}
}

func TestAnAcceptedCronIsStillMissed(t *testing.T) {
	eachSeed(t, func(s *site) {
		cron := inBatches(5, 300, 0)
		s.run(250, cron)
		s.steer(t, Change{Action: Accept})
		s.run(hour, cron)
		s.want(t, "stalled", "over")
		s.run(hour+1800, piling)
		s.want(t, "stalled", "over", "stalled")
	})
}

func TestAFourthLongOutageIsAnnouncedLikeTheFirst(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.run(4800, runsWhile(2, func(second int64) bool { return second%1200 < 60 || second%1200 > 720 }))
		s.want(t, slices.Repeat([]string{"stalled", "over"}, 4)...)
		if s.status.MaxWait() != defaultLimit {
			t.Errorf("%+v", s.status)
		}
	})
}

func TestAcceptingSetsTheMaxWaitThatWasShown(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.run(200, piling)
		shown := s.status.SuggestedMaxWait()
		s.steer(t, Change{Action: Accept, For: time.Hour})
		s.run(400, piling)
		s.want(t, "stuck", "over")
		if shown != 10*time.Minute || s.status.MaxWait() != shown || s.status.MaxWaitOrigin != SetOnPage {
			t.Errorf("%v was shown: %+v", shown, s.status)
		}
		s.run(700, piling)
		s.want(t, "stuck", "over", "stuck")
	})
}

func TestAStoredAcceptanceBecomesAMaxWait(t *testing.T) {
	for stored, want := range map[string]time.Duration{
		`{"Accepted":150000000000,"Accepting":true,"Current":240000000000,"AcceptedAt":"2027-01-01T00:00:00Z"}`: 15 * time.Minute,
		`{"Accepted":82800000000000,"AcceptedAt":"2027-01-01T00:00:00Z"}`:                                       72 * time.Hour,
	} {
		s := newSite(stored)
		s.queue.Control.AcceptedAt = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
		if err := json.Unmarshal([]byte(stored), &s.queue.Track.Habit); err != nil {
			t.Fatal(err)
		}
		s.run(hour, inBatches(2, 600, 1))
		if s.status.MaxWait() != want || s.status.MaxWaitOrigin != SetOnPage || len(s.announced) > 0 {
			t.Errorf("%s gives %v, and %+v", stored, s.announced, s.status)
		}
		s.steer(t, Change{Action: MaxWait})
		s.run(hour+60, prompt(1))
		if s.status.MaxWaitOrigin != Learnt {
			t.Errorf("it cannot be removed: %+v", s.status)
		}
	}
}

func TestASnoozedIncidentIsAnnouncedAgainAndKeepsItsOwner(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.run(600, piling)
		s.steer(t, Change{Action: Take, By: "oncall"})
		s.steer(t, Change{Action: Snooze, For: time.Hour})
		s.run(hour, piling)
		s.want(t, "stuck")
		s.run(2*hour, piling)
		s.want(t, "stuck", "stuck")
		first := s.status.TakenBy
		s.run(3*hour, prompt(1))
		s.run(4*hour, piling)
		s.want(t, "stuck", "stuck", "over", "stuck")
		if first != "oncall" || s.status.TakenBy != "" {
			t.Errorf("the incidents belong to %q and %q", first, s.status.TakenBy)
		}
	})
}

// reportsAtFirst has one replica, which is killed.
func reportsAtFirst(s *site) {
	s.consumers = incident.Unknown
	s.queue.Replicas = replicas{{Consumer: report.Consumer{Instance: "a", Condition: "well"}, At: s.now(), Silent: s.second > faultAt}}
}

func TestAnAbsentCounterIsNotZero(t *testing.T) {
	for name, c := range map[string]struct {
		act    func(*site)
		kinds  []string
		reason string
	}{
		"a backlog falls": {func(s *site) { s.ready = 1500 - s.second }, nil, "Nothing says whether they succeed"},
		"all fail unseen": {func(s *site) { s.uncounted = true }, nil, "does not say whether its consumers have any"},
		"the last replica goes, on a broker without numbers": {func(s *site) {
			s.trouble = incident.Uncounted
			reportsAtFirst(s)
		}, []string{"stalled"}, "replicas have gone"},
		"the last replica goes, with a backlog": {func(s *site) {
			s.ready = 232 * min(s.second/faultAt, 1)
			reportsAtFirst(s)
		}, []string{"stalled"}, "232 messages"},
		"all are in flight, and hang": {func(s *site) {
			s.consumers = incident.Unknown
			s.totals.Unsettled = 10 * min(s.second/faultAt, 1)
		}, []string{"stuck"}, "10 messages"},
		"all are received, and none is deleted": {func(s *site) {
			s.consumers = incident.Unknown
			s.totals.Unsettled = max(s.second-faultAt, 0) / 5
		}, []string{"stuck"}, "has not shrunk"},
		"another library dies": {func(s *site) {
			s.consumers = incident.Unknown
			s.ready = max(s.second-faultAt, 0)
		}, []string{"stuck"}, "has not shrunk"},
		"a dead consumer, and a count that wavers": {func(s *site) {
			s.consumers = incident.Unknown
			s.ready = (3000 - s.second/30%2) * min(s.second/faultAt, 1)
		}, []string{"falling_behind"}, "oldest has waited"},
		"a busy queue always has some in flight": {func(s *site) {
			s.consumers = incident.Unknown
			s.totals.Unsettled = 500 + s.random.Int64N(50)
		}, nil, ""},
	} {
		t.Run(name, func(t *testing.T) {
			eachSeed(t, func(s *site) {
				s.noAcknowledgements = true
				s.run(faultAt+180, c.act)
				s.want(t, c.kinds...)
				s.run(1400, c.act)
				s.want(t, c.kinds...)
				if !strings.Contains(s.status.Reason, c.reason) || s.status.DonePerMinute != incident.Unknown || !s.status.LastSuccess.IsZero() {
					t.Errorf("%+v", s.status)
				}
			})
		})
	}
}

func TestABrakeClaimsNoBacklogThatWasNotCounted(t *testing.T) {
	s := &site{trouble: incident.Uncounted}
	s.queue.Replicas = replicas{{Consumer: report.Consumer{BrakedBy: "group"}}}
	s.run(60, func(*site) {})
	s.want(t, "braked")
	if text := s.list.Entries()[0].Summary(); strings.Contains(text, "messages") {
		t.Error(text)
	}
}

func TestOneStaleCountDoesNotEndALoop(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.run(1800, func(s *site) {
			if s.second%600 < 540 {
				s.totals.Delivered += 2
				s.totals.Redelivered += 2
				prompt(1)(s)
			}
		})
		s.want(t, "failing")
	})
}

func TestAConsumerThatServeHasNeverSeenIsMissedIfItLeftLately(t *testing.T) {
	for name, c := range map[string]struct {
		log   []partitionLog
		kinds []string
	}{
		"a group that has just left":                                  {[]partitionLog{{end: 530, commit: 500}}, []string{"stalled"}},
		"a group that left long ago":                                  {[]partitionLog{{end: 90_000, commit: 500}}, nil},
		"a queue that was empty, on a broker that shows no consumers": {nil, []string{"stuck"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(name)
			s.guessed = true
			s.noAcknowledgements = true
			s.partitions = c.log
			s.consumers = map[bool]int64{true: incident.Unknown}[c.log == nil]
			s.run(180, func(s *site) { s.arrive(2, 1) })
			s.want(t, c.kinds...)
		})
	}
}

func TestTheRecoveryFromAHoldIsNoSecondAlarm(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.run(faultAt, prompt(1))
		s.held = 40
		s.run(900, func(s *site) {
			s.ready++
			s.retry()
		})
		s.run(1000, prompt(1))
		s.held = 0
		s.run(1500, prompt(1))
		s.want(t, "held", "over")
	})
}

func TestTheEndOfAHoldNamesTheDeadLettersThatCameBehindIt(t *testing.T) {
	s := newSite("held")
	s.run(faultAt, prompt(1))
	s.held = 40
	s.run(900, func(s *site) {
		s.ready++
		s.retry()
		s.letters = min(s.letters+1, 60)
	})
	s.run(1000, prompt(1))
	s.held = 0
	s.run(1500, prompt(1))
	s.want(t, "held", "over")
	if ending := s.list.Ended[0].Ending(); !strings.Contains(ending, fmt.Sprint(s.letters, " still wait in dead")) {
		t.Errorf("the end says: %s", ending)
	}
}

func TestMessagesThatVanishAreNoRecovery(t *testing.T) {
	for name, act := range map[string]func(*site){
		"they are purged": func(s *site) { s.consumers = 0 },
		"they become dead letters, on a broker without counters": func(s *site) {
			s.consumers = incident.Unknown
			s.noAcknowledgements = true
			s.deadLetters = s.second / 10
		},
	} {
		t.Run(name, func(t *testing.T) {
			eachSeed(t, func(s *site) {
				s.run(1200, func(s *site) {
					s.ready = max(1-s.second/faultAt, 0) * 50
					act(s)
				})
				if len(s.announced) != 1 {
					t.Errorf("%v: %+v", s.announced, s.status)
				}
				s.run(1800, prompt(1))
				s.want(t, s.announced[0], "over")
			})
		})
	}
}

func TestAnIncidentOfAnEarlierReleaseGoesOn(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.finished = 70
		s.run(600, piling)
		stored := fmt.Sprintf(`{"AskedAt":%[1]q,"AnsweredAt":%[1]q,"Ready":600,"Consumers":1,"Baseline":{"Finished":70,"At":%[1]q},"Progress":{"LastSuccess":%[2]q,"OccupiedSince":%[2]q}}`,
			s.now().Add(-time.Minute).Format(time.RFC3339), s.now().Add(-10*time.Minute).Format(time.RFC3339))
		s.queue.Track = Track{}
		err := json.Unmarshal([]byte(stored), &s.queue.Track)
		if written, _ := json.Marshal(s.queue.Track); err != nil || !strings.Contains(string(written), `"Finished":70,`) {
			t.Fatalf("%s, %v", written, err)
		}
		s.run(1200, piling)
		s.want(t, "stuck")
	})
}
