package queuestate

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/consumer/report"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// failingService moves messages around as a service does that never has a success.
type failingService struct {
	random *rand.Rand
	sample flow.Sample

	ready, finished int64
}

func (f *failingService) some(of *int64) int64 {
	n := f.random.Int64N(*of + 1)
	*of -= n
	return n
}

func (f *failingService) act() {
	s := &f.sample
	switch f.random.IntN(8) {
	case 0:
		f.ready += f.random.Int64N(30)
	case 1:
		n := f.some(&f.ready)
		s.Unsettled, s.Delivered = s.Unsettled+n, s.Delivered+n
	case 2: // they fail, and are acknowledged for their retry
		n := f.some(&s.Unsettled)
		f.finished, s.Copies, s.DelayedOrHeld = f.finished+n, s.Copies+n, s.DelayedOrHeld+n
	case 3:
		f.ready += f.some(&s.DelayedOrHeld)
	case 4: // they are given back, and come again
		n := f.random.Int64N(s.Unsettled + 1)
		s.Delivered, s.Redelivered = s.Delivered+n, s.Redelivered+n
	case 5:
		s.BehindKey += f.some(&f.ready) * min(s.DelayedOrHeld, 1)
	case 6:
		s.Consumers = optional.Counted(f.random.Int64N(3))
	}
	s.Ready, s.Finished = optional.Counted(f.ready), optional.Counted(f.finished)
	if !s.HasWork() {
		f.ready, s.Ready = 1, optional.Counted(1)
	}
}

func TestWaitingWorkWithoutASuccess_is_never_good_news(t *testing.T) {
	for seed := range uint64(100) {
		f := &failingService{random: rand.New(rand.NewPCG(seed, 1)), sample: flow.Sample{Consumers: optional.Counted(1)}}
		s, pace := &site{}, 1+f.random.IntN(20)
		var watch flow.Watch
		for ; s.second < 900; s.second += 15 {
			for range pace {
				f.act()
			}
			switch f.random.IntN(15) {
			case 0:
				s.queue.Apply(Change{Action: Pause, By: "ada"}, s.now())
			case 1, 2, 3:
				s.queue.Apply(Change{Action: Resume, By: "ada"}, s.now())
			}
			s.ready, s.consumers = f.ready, f.sample.Consumers.Or(0)
			s.look(f.sample, 0)
			f.sample.TakenAt = time.Unix(1_800_000_000+int64(len(watch.Samples)), 0)
			watch.Samples = append(watch.Samples, f.sample)
			brief := Watched{Watch: flow.Watch{Samples: watch.Samples[max(len(watch.Samples)-11, 0):]}}.Diagnose()
			if s.status.State.Well() || brief.IsWell || strings.Contains(strings.Join(s.announced, " "), incident.Over) {
				t.Fatalf("seed %d, after %d s: serve has sent %v, and says %s: %s. A command says %+v", seed, s.second, s.announced, s.status.State, s.status.Reason, brief)
			}
		}
	}
}

func TestMessagesThatArePutOff_alarm_only_if_nothing_else_succeeds(t *testing.T) {
	putOff := func(s *site, failed, behindKey int64) {
		s.finished += failed
		s.totals.Delivered += failed
		s.totals.Copies += failed
		s.totals.DelayedOrHeld += failed
		s.totals.BehindKey += behindKey
	}
	for name, c := range map[string]struct {
		act    func(*site)
		kinds  []string
		state  State
		advice string
	}{
		"three keys get all new work": {func(s *site) { putOff(s, max(0, min(faultAt+3-s.second, 1)), s.second%2) }, []string{"failing"}, Failing, "holdfast resume"},
		"a burst blocks many keys": {func(s *site) {
			if s.second == faultAt {
				putOff(s, 30, 1770)
			}
		}, []string{"failing"}, Failing, "holdfast park"},
		"a burst for three dead endpoints": {func(s *site) {
			if s.second == faultAt {
				putOff(s, 3, 500)
			}
		}, nil, Unknown, ""},
		"only dead endpoints have work at night": {func(s *site) {
			putOff(s, max(0, min(faultAt+3-s.second, 1)), s.second%2)
			if s.second < faultAt+120 {
				s.ready += 5
				s.finish(5)
			}
		}, nil, Unknown, ""},
		"dead endpoints beside good ones": {func(s *site) {
			putOff(s, max(0, min(faultAt+3-s.second, 1)), s.second%2)
			s.ready += min(s.second%50, 1) ^ 1
			s.finish(1)
		}, nil, Flowing, ""},
	} {
		t.Run(name, func(t *testing.T) {
			eachSeed(t, func(s *site) {
				s.run(faultAt, func(s *site) { s.ready++; s.finish(1) })
				s.run(faultAt+1800, c.act)
				s.want(t, c.kinds...)
				if s.status.State != c.state || !strings.Contains(s.status.Advice, c.advice) {
					t.Errorf("%s: %s. %s", s.status.State, s.status.Reason, s.status.Advice)
				}
			})
		})
	}
}

func TestAPause_ends_no_alarm(t *testing.T) {
	for name, work := range map[string]func(*site){"hung": func(*site) {}, "slow": func(s *site) { s.finish(1) }} {
		t.Run(name, func(t *testing.T) {
			eachSeed(t, func(s *site) {
				reporting := func(work func(*site)) func(*site) {
					return func(s *site) {
						s.ready += 3
						work(s)
						s.queue.Replicas = replicas{{Consumer: report.Consumer{Instance: "a", Done: s.finished, RecentDone: min(s.finished, 60)}, At: s.now()}}
					}
				}
				s.run(faultAt, reporting(work))
				first := s.announced
				s.queue.Apply(Change{Action: Pause, By: "ada"}, s.now())
				s.run(faultAt+90, reporting(func(*site) {}))
				if s.status.State != Paused || s.status.Due || len(first) != 1 {
					t.Errorf("after %v: %+v", first, s.status)
				}
				s.steer(t, Change{Action: Resume, By: "ada"})
				s.run(faultAt+110, reporting(work))
				if !s.status.Due {
					t.Errorf("it does not go on: %+v", s.status)
				}
				s.run(faultAt+400, reporting(work))
				s.want(t, first...)
				s.run(faultAt+900, reporting(func(s *site) { s.finish(100) }))
				s.want(t, first[0], incident.Over)
			})
		})
	}
}

func TestAConsumerThatTheBrokerDeletesWhenIdle_alarms_only_if_it_was_seen(t *testing.T) {
	for name, c := range map[string]struct {
		expires time.Duration
		seenFor int64
		kinds   []string
	}{"seen": {time.Hour, faultAt, []string{incident.Stalled}}, "never seen": {time.Hour, 0, nil}, "deleted by hand": {0, faultAt, nil}} {
		t.Run(name, func(t *testing.T) {
			s := &site{consumers: 1, totals: flow.Sample{Setup: flow.Setup{Expires: c.expires}}}
			s.run(c.seenFor, func(*site) {})
			s.run(faultAt+600, func(s *site) { s.trouble = incident.Deleted })
			s.want(t, c.kinds...)
			if c.kinds != nil && !strings.Contains(s.status.Advice, "InactiveThreshold") {
				t.Errorf("%+v", s.status)
			}
		})
	}
}

func TestASilentConnectionWithoutHeartbeats_is_named(t *testing.T) {
	for unheard, want := range map[int64]string{20: "turn its heartbeats on", 0: "set a prefetch"} {
		s := &site{consumers: 1, totals: flow.Sample{Unsettled: 20, Delivered: 20, Clients: flow.Clients{Unheard: unheard}}}
		s.totals.Setup = flow.Setup{Limit: optional.Counted(0), LimitName: "prefetch"}
		s.run(faultAt, func(*site) {})
		s.want(t, incident.Stuck)
		if !strings.Contains(s.status.Advice, want) {
			t.Errorf("%s. %s", s.status.Reason, s.status.Advice)
		}
	}
}

func TestAConsumerThatHangs_is_not_flowing_once_a_count_shows_that(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.run(faultAt, func(s *site) { s.ready++; s.finish(1) })
		const twoSnapshotsAndAPoll = 76
		s.run(faultAt+twoSnapshotsAndAPoll, func(s *site) { s.ready++ })
		if s.status.State.Well() {
			t.Errorf("%s: %s", s.status.State, s.status.Reason)
		}
	})
}
