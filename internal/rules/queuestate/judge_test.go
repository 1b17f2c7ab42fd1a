package queuestate

import (
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

var faults = map[string]struct {
	act   func(*site)
	state State
	kind  string
}{
	"a hang": {func(*site) {}, Stuck, "stuck"},
	"a hang with an unlimited prefetch": {func(s *site) {
		s.totals.Delivered += s.ready
		s.totals.Unsettled += s.ready
		s.ready = 0
	}, Stuck, "stuck"},
	"each call times out": {func(s *site) {
		if s.second%60 == 59 {
			s.retry()
		}
	}, Failing, "stuck"},
	"each call times out, and is committed long after its copy": {func(s *site) {
		s.totals.Copies += s.second % 90 / 89
		if s.second%90 == 35 && s.totals.Copies > 0 {
			s.finish(1)
		}
	}, Failing, "stuck"},
	"a dead consumer":            {func(s *site) { s.consumers = 0 }, NoConsumer, "stalled"},
	"a consumer in a crash loop": {func(s *site) { s.consumers = s.second / 20 % 2 }, "", ""},
	"each message is retried":    {(*site).retry, Failing, "failing"},
	"a brake that parks nothing, and is attached only for its probes": {func(s *site) {
		braked := s.second > faultAt+150
		if braked {
			s.consumers = 0
		}
		if !braked || s.second%30 == 0 {
			s.retry()
		}
	}, Failing, "failing"},
	"each message is rejected": {func(s *site) {
		s.totals.Delivered += s.ready
		s.deadLetters += s.ready
		s.ready = 0
	}, Failing, "failing"},
	"each message is rejected into another library's delay queue": {func(s *site) {
		s.totals.Delivered += s.ready
		s.ready = 0
	}, Failing, "failing"},
	"each message is requeued": {func(s *site) {
		s.totals.Delivered += 100
		s.totals.Redelivered += 100
	}, Failing, "failing"},
	"a lost broker":   {func(s *site) { s.trouble = incident.Unreachable }, Unknown, "broker_lost"},
	"a revoked grant": {func(s *site) { s.trouble = incident.Refused }, Unknown, "broker_lost"},
	"a deleted queue": {func(s *site) { s.trouble = incident.Missing }, NoConsumer, "stalled"},
}

func TestAFaultIsAnnouncedOnceAndThenItsEnd(t *testing.T) {
	for name, c := range faults {
		t.Run(name, func(t *testing.T) {
			eachSeed(t, func(s *site) {
				well := func(s *site) {
					s.ready += 2 + s.totals.Unsettled
					s.totals.Unsettled = 0
					s.consumers = 1
					s.trouble = ""
					s.finish(50)
				}
				s.run(faultAt, well)
				s.run(1800, func(s *site) {
					s.ready += 2
					c.act(s)
				})
				if len(s.announced) != 1 || c.kind != "" && (s.announced[0] != c.kind || s.status.State != c.state) || s.firstAt > faultAt+165 {
					t.Errorf("%v after %d s: %+v", s.announced, s.firstAt-faultAt, s.status)
				}
				s.run(2400, well)
				if len(s.announced) != 2 || s.announced[1] != incident.Over || s.status.State != Flowing {
					t.Errorf("after the recovery: %v, %+v", s.announced, s.status)
				}
			})
		})
	}
}

func bursts(s *site) {
	if s.random.IntN(200) == 0 && s.ready < 1000 {
		s.ready += s.random.Int64N(5000)
	}
	s.ready += s.random.Int64N(4)
	s.finish(20)
}

var healthy = map[string]func(*site){
	"bursts": bursts,
	"bursts without counters": func(s *site) {
		s.uncounted = true
		bursts(s)
	},
	"one attempt in three fails": func(s *site) {
		s.ready += 2
		s.retry()
		s.finish(2)
	},
	"a deploy every five minutes": func(s *site) {
		s.ready += 2
		s.consumers = min(s.second%300/45, 1)
		s.finish(20 * s.consumers)
	},
	"single jobs of twenty minutes, within max_wait": func(s *site) {
		s.maxWait = 30 * time.Minute
		s.totals.Unsettled = 1 - s.second%1500/1200
		s.finished = (s.second + 300) / 1500
	},
	"bursts of 25 jobs that take 14 s each": func(s *site) {
		s.ready += 25 * (s.second % 900 / 899)
		s.finish(s.second % 14 / 13)
	},
	"a worker that polls": func(s *site) {
		s.consumers = 0
		s.finish(2)
		s.ready += 2
	},
	"old dead letters reach the store": func(s *site) { s.deadLetters += 500 },
	"a muted consumer that runs now and then": func(s *site) {
		s.queue.Control.Muted = []State{NoConsumer}
		s.ready++
		s.consumers = s.second % 1500 / 1200
		s.finish(20 * s.consumers)
	},
}

func TestAnHourOfHealthyTrafficAnnouncesNothing(t *testing.T) {
	for name, act := range healthy {
		t.Run(name, func(t *testing.T) {
			eachSeed(t, func(s *site) {
				s.run(3600, act)
				if len(s.announced) > 0 {
					t.Errorf("%v after %d s", s.announced, s.firstAt)
				}
			})
		})
	}
}

func TestABacklogOfLongJobsIsAnnouncedUntilItIsAccepted(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.ready = 100
		work := func(s *site) { s.finish(s.second % 600 / 599) }
		s.run(3600, work)
		s.want(t, "stuck")
		s.steer(t, Change{Action: Accept})
		s.run(5400, work)
		s.want(t, "stuck", "over")
	})
}

func TestTooFewConsumersFallBehindAndThenCatchUp(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.run(1800, func(s *site) {
			s.ready += 12
			s.finish(10)
		})
		s.run(2400, func(s *site) { s.finish(2) })
		if !slices.Equal(s.announced, []string{"falling_behind"}) || s.status.EmptyIn().Round(5*time.Minute) != 20*time.Minute {
			t.Errorf("%v: %+v", s.announced, s.status)
		}
		s.run(3800, func(s *site) { s.finish(2) })
		s.want(t, "falling_behind", "over")
	})
}

func TestAPauseRemindsAndHidesNoConsumerThatIgnoresIt(t *testing.T) {
	for consumers, want := range [][]string{{"paused", "paused"}, {"stuck"}} {
		eachSeed(t, func(s *site) {
			s.queue.Control.Apply(Change{Action: Pause, By: "oncall"}, s.now())
			s.consumers = int64(consumers)
			s.run(7200, func(s *site) { s.ready++ })
			if !slices.Equal(s.announced, want) || len(s.status.Warnings) != consumers {
				t.Errorf("%v: %+v", s.announced, s.status)
			}
		})
	}
}

func TestKeepingAQueueAliveDoesNotEndItsPause(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.queue.Control.Apply(Change{Action: Pause, By: "oncall"}, s.now())
		s.queue.Track.Limits = &queues.Rules{Expires: new(2 * time.Minute)}
		s.consumers = 0
		s.run(600, func(s *site) {
			s.ready++
			s.totals.Delivered = s.second / 40
			s.totals.Redelivered = s.second / 40
		})
		if s.status.State != Paused || len(s.announced) > 0 {
			t.Errorf("%v: %+v", s.announced, s.status)
		}
	})
}

func TestAcknowledgementsThatAreCountedLateAreNoRejections(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.run(900, func(s *site) {
			s.totals = flow.Sample{Delivered: s.second, Unsettled: s.second % 60}
			s.finished = max(s.second-10, 0) / 60 * 60
			if s.status.FailedPerMinute > 0 {
				t.Fatalf("after %d s: %+v", s.second, s.status)
			}
		})
	})
}

func TestTheTurnsOfOneHeldMessageAreAnnouncedOnce(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.held = 1
		s.run(3600, func(s *site) {
			turns := s.second / 60
			s.totals = flow.Sample{Delivered: turns, Copies: turns, DelayedOrHeld: 1}
			s.finished = turns
		})
		if !slices.Equal(s.announced, []string{"held"}) {
			t.Error(s.announced)
		}
	})
}

func TestOnlyAKnownHoldIsAnnouncedInPlaceOfFailures(t *testing.T) {
	for mayBeOrdinaryRetries, want := range map[bool]string{false: "held", true: "failing"} {
		eachSeed(t, func(s *site) {
			s.heldIsGuess = mayBeOrdinaryRetries
			s.run(faultAt, func(s *site) {
				s.ready++
				s.finish(1)
			})
			s.run(faultAt+600, func(s *site) {
				s.ready++
				s.finish(1)
				s.totals.Copies++
				s.totals.DelayedOrHeld++
				s.held = max(s.totals.DelayedOrHeld-11, 0) // the first two delays are too short to count
			})
			s.want(t, want)
		})
	}
}

func TestAGuessedHoldIsAnnouncedIfItsFailuresNeverAlarm(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.held = 3
		s.heldIsGuess = true
		s.run(200, func(s *site) {
			s.totals = flow.Sample{Delivered: s.second, Copies: s.second, DelayedOrHeld: s.held}
			s.finished = s.second
		})
		if s.status.State != Failing {
			t.Errorf("the queue is %s", s.status.State)
		}
		s.want(t, "held")
	})
}

func TestOldNumbersAreNoEvidence(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.run(600, bursts)
		if status, _ := s.queue.Judge(nil, s.now().Add(2*time.Minute)); status.State != Unknown || status.Backlog != incident.Unknown {
			t.Errorf("%+v", status)
		}
	})
}

func TestAPauseIsRefusedOnlyIfItMayLoseMessages(t *testing.T) {
	for name, c := range map[string]struct {
		rules queues.Rules
		risk  queues.Code
	}{
		"no limit":                {},
		"a TTL":                   {queues.Rules{TTL: new(time.Hour)}, queues.Expiry},
		"a TTL with dead letters": {rules: queues.Rules{TTL: new(time.Hour), DeadLetters: []string{"dlq"}}},
		"a week of retention":     {rules: queues.Rules{TTL: new(168 * time.Hour), Retention: true}},
		"a length":                {queues.Rules{MaxLength: new(int64(9))}, queues.Overflow},
		"a length that refuses":   {rules: queues.Rules{MaxLength: new(int64(9)), RefusesWhenFull: true}},
		"unknown limits":          {queues.Rules{Unknown: "no API"}, queues.UnknownLimits},
	} {
		q := Queue{Track: Track{Limits: &c.rules}}
		_, refusal := q.Warnings(Change{Action: Pause})
		_, accepted := q.Warnings(Change{Action: Pause, Accepted: []queues.Code{c.risk}})
		if (refusal != nil) != (c.risk != "") || accepted != nil {
			t.Errorf("%s: %v, and once accepted: %v", name, refusal, accepted)
		}
	}
}
