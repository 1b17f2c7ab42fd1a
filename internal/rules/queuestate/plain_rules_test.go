package queuestate

import (
	"fmt"
	"slices"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// plainRules are the thresholds that a team would write for itself, each for five minutes: a backlog without a consumer,
// one above 100, one without an acknowledgement, and a dead-letter queue that has grown.
type plainRules struct {
	since     [3]int64
	finished  int64
	letters   int64
	grownAt   int64
	firing    bool
	announced int
	firstAt   int64
}

func (r *plainRules) sample(s *site) {
	const fiveMinutes = 300
	backlog, finished := s.ready+s.totals.Unsettled, s.finished
	for _, p := range s.partitions {
		if p.commit >= 0 {
			backlog += p.end - p.commit
			finished += p.commit
		}
	}
	if s.letters > r.letters && s.second > 0 {
		r.grownAt = s.second
	}
	firing := r.grownAt > 0 && s.second-r.grownAt < fiveMinutes
	for i, holds := range []bool{backlog > 0 && s.consumers == 0, backlog > 100, backlog > 0 && finished == r.finished} {
		if !holds {
			r.since[i] = s.second
		}
		firing = firing || s.second-r.since[i] > fiveMinutes
	}
	if firing && !r.firing {
		r.announced++
		r.firstAt = s.second
	}
	r.firing = firing
	r.finished = finished
	r.letters = s.letters
}

func (s *site) alarms() int {
	return len(slices.DeleteFunc(slices.Clone(s.announced), func(kind string) bool { return kind == incident.Over }))
}

// parks finishes all that waits, and one in so many as a dead letter.
func (s *site) parks(oneIn int) {
	for s.ready > 0 {
		s.finish(1)
		if s.random.IntN(oneIn) == 0 {
			s.letters++
		}
	}
}

func troubles() map[string]func(*site, float64) {
	return map[string]func(*site, float64){
		"a hang":                 stoppages["a hang"],
		"a hang in the prefetch": stoppages["a hang in the prefetch"],
		"a dead consumer":        stoppages["a dead consumer"],
		"half the work": func(s *site, gap float64) {
			s.arrive(gap, 2)
			if s.happens(gap) {
				s.finish(1)
			}
		},
		"a quarter are parked": func(s *site, gap float64) {
			s.arrive(gap, 1)
			s.parks(4)
		},
		"all are parked": func(s *site, gap float64) {
			s.arrive(gap, 1)
			s.parks(1)
		},
	}
}

func TestAWeekOfIncidentsHasNoneThatOnlyPlainRulesAnnounce(t *testing.T) {
	t.Parallel()
	var incidents, byServe, byRules int
	for name, trouble := range troubles() {
		for _, gap := range []float64{1, 30} {
			s := newSite(fmt.Sprint(name, gap))
			well := func(s *site) {
				s.ready += s.totals.Unsettled
				s.totals.Unsettled = 0
				prompt(gap)(s)
			}
			// Four on each day, with so little time between them that each meets what the last has left behind.
			for began := int64(hour); began < 7*day; began += map[bool]int64{true: day - 3*hour, false: hour}[began%day >= 4*hour] {
				s.run(began, disturbed(t, well))
				s.announced = nil
				s.rules.announced = 0
				s.run(began+1200, func(s *site) { trouble(s, gap) })
				incidents++
				byServe += min(s.alarms(), 1)
				byRules += min(s.rules.announced, 1)
				if s.alarms() == 0 && s.rules.announced > 0 {
					t.Fatalf("seed %d, %s, gap %v, at %d s: only the plain rules announce it: %+v", *seed, name, gap, began, s.status)
				}
				s.list.Prune(s.now())
			}
		}
	}
	t.Logf("seed %d: of %d incidents, serve announces %d, and the plain rules %d", *seed, incidents, byServe, byRules)
}
