package queuestate

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"
)

func cronEvery(seconds int64) func(*site) {
	return runsWhile(5, func(second int64) bool { return second%seconds < 8 })
}

func TestARhythmAlarmsTwiceAndItsEndSaysSo(t *testing.T) {
	for name, act := range map[string]func(*site){
		"a cron job every 4 min": cronEvery(240),
		"a cron job every 5 min": cronEvery(300),
		"a commit every 3 min":   onKafka(inBatches(3, 180, 0)),
	} {
		t.Run(name, func(t *testing.T) {
			eachSeed(t, func(s *site) {
				s.run(4*hour, act)
				if s.alarms() > 2 || s.alarms()*2 != len(s.announced) || s.status.WhyMaxWait() == "" {
					t.Fatalf("%v: %+v", s.announced, s.status)
				}
				if ending := s.list.Ended[len(s.list.Ended)-1].Ending(); !strings.Contains(ending, "ended twice by themselves") {
					t.Error(ending)
				}
				before := s.alarms()
				s.run(4*hour+630, func(s *site) { s.arrive(1, 1) })
				if s.alarms() != before+1 {
					t.Errorf("its death gives %v: %+v", s.announced, s.status)
				}
			})
		})
	}
}

func TestARhythmRaisesTheMaxWaitOnlyUpToTenMinutes(t *testing.T) {
	for seconds, want := range map[int64]time.Duration{540: 10 * time.Minute, 900: 2 * time.Minute} {
		s := newSite("slow rhythm")
		s.run(2*hour, cronEvery(seconds))
		if s.status.MaxWait() != want {
			t.Errorf("a rhythm of %d s gives %v", seconds, s.status.MaxWait())
		}
	}
}

func TestAnOutageThatGotHelpIsNoRhythm(t *testing.T) {
	for name, help := range map[string]func(*site){
		"somebody takes it": func(s *site) { s.queue.Apply(Change{Action: Take, By: "oncall"}, s.now()) },
		"it holds messages": func(s *site) { s.held = 1 },
	} {
		t.Run(name, func(t *testing.T) {
			eachSeed(t, func(s *site) {
				s.run(3600, func(s *site) {
					runsWhile(2, func(second int64) bool { return second%900 < 60 || second%900 > 360 })(s)
					switch s.second % 900 {
					case 300:
						help(s)
					case 400:
						s.held = 0
					}
				})
				s.want(t, slices.Repeat([]string{"stalled", "over"}, 4)...)
			})
		})
	}
}

func TestOneOutageThatDrainsSlowlyIsNoRhythm(t *testing.T) {
	s := newSite("slow drain")
	s.run(540, piling)
	s.run(hour, func(s *site) {
		s.ready++
		s.finish(2)
	})
	if s.status.MaxWait() != defaultLimit {
		t.Errorf("%+v", s.status)
	}
}

func TestAPersonCanUndoOrOverruleARhythm(t *testing.T) {
	for limit, want := range map[time.Duration]int{0: 4, 2 * time.Minute: 14} {
		s := newSite("undo")
		s.run(hour+30, cronEvery(300))
		s.steer(t, Change{Action: MaxWait, For: limit})
		if status, _ := s.queue.Judge(nil, s.now()); status.MaxWait() != defaultLimit || status.WhyMaxWait() != "" {
			t.Errorf("%+v", status)
		}
		s.run(2*hour+90, cronEvery(300))
		if s.alarms() != want {
			t.Errorf("with a max wait of %v: %v", limit, s.announced)
		}
	}
}

func TestALongLimitOfAnEarlierReleaseStays(t *testing.T) {
	const peak = `{"At":"2027-01-15T00:00:00Z","Wait":1200000000000}`
	s := newSite("stored")
	if err := json.Unmarshal([]byte(`{"Peaks":[`+peak+`,`+peak+`],"Tainted":true}`), &s.queue.Track.Habit); err != nil {
		t.Fatal(err)
	}
	s.run(9*day, func(s *site) {
		s.ready++
		s.attachedIf(s.second%1200 < 8)
	})
	s.want(t)
}

// RabbitMQ counts a queue's acknowledgements only from its first delivery on.
func TestTheFirstRunOfAJobEndsItsAlarm(t *testing.T) {
	eachSeed(t, func(s *site) {
		job := func(s *site) {
			if s.second%270 == 30 {
				s.ready += 3
				s.totals.Published += 3
			}
			s.work(s.second%270 == 220)
			s.consumers = 0
			s.noAcknowledgements = s.finished == 0
		}
		s.run(305, job)
		s.want(t, "stalled", "over")
		s.run(hour, job)
		s.want(t, "stalled", "over", "stalled", "over")
		if limit := s.status.MaxWait(); limit < 4*time.Minute || limit%time.Minute != 0 {
			t.Errorf("the max wait is %v", limit)
		}
	})
}
