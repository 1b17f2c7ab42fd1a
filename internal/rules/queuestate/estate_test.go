package queuestate

import (
	"fmt"
	"slices"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

const minute = 60

func (s *site) during(from, to int64) bool { return s.second >= from*minute && s.second < to*minute }

// estateQueue is 40 minutes in which nobody answers an alarm. Its incidents are pairs of minutes.
type estateQueue struct {
	act       func(*site)
	incidents [][2]int64
	allowed   int // alarms outside those
}

func estate() map[string]estateQueue {
	return map[string]estateQueue{
		"a cron job every 5 min":           {act: runsWhile(8, func(second int64) bool { return second%300 < 8 }), allowed: 2},
		"a cron job every 4 min":           {act: runsWhile(5, func(second int64) bool { return second%240 < 8 }), allowed: 2},
		"a checkpoint every 3 min":         {act: onKafka(inBatches(2.5, 180, 0)), allowed: 2},
		"two jobs of 6 min":                {act: twoLongJobs, allowed: 2},
		"a bad number every 7 min":         {act: parksEverySevenMinutes, allowed: 3},
		"a crash loop":                     {act: crashLoop, incidents: [][2]int64{{6, 26}}},
		"an unread partition":              {act: unreadPartition, incidents: [][2]int64{{8, 26}}},
		"retention deletes records":        {act: outlastedByRetention, incidents: [][2]int64{{6, 22}}},
		"a wave beside strays":             {act: wavesBesideStrays(180, [2]int64{20, 28}), incidents: [][2]int64{{20, 28}}, allowed: 1},
		"two waves with strays in between": {act: wavesBesideStrays(120, [2]int64{1, 2}, [2]int64{11, 14}), incidents: [][2]int64{{1, 2}, {11, 14}}},
	}
}

func twoLongJobs(s *site) {
	if s.second == 3*minute || s.second == 25*minute {
		s.ready++
	}
	s.work(!s.during(3, 9) && !s.during(25, 31))
}

func parksEverySevenMinutes(s *site) {
	prompt(1)(s)
	if s.second%(7*minute) == 2*minute {
		s.letters++
	}
}

func crashLoop(s *site) {
	s.queue.Track.Limits = &queues.Rules{}
	runsWhile(3, func(int64) bool { return !s.during(6, 26) })(s)
	if s.during(6, 26) && s.second%20 == 0 {
		s.totals.Delivered += min(s.ready, 5)
		s.totals.Redelivered += min(s.ready, 5)
	}
}

func unreadPartition(s *site) {
	onKafka(func(s *site) {
		stuckAt := s.partitions[2].commit
		inBatches(2, 5, 0)(s)
		if s.during(8, 26) {
			s.partitions[2].commit = stuckAt
		}
	})(s)
}

func outlastedByRetention(s *site) {
	onKafka(runsWhile(2, func(int64) bool { return !s.during(6, 22) }))(s)
	if s.second == 13*minute {
		s.logStart = s.partitions[0].end
	}
}

func wavesBesideStrays(gap int64, waves ...[2]int64) func(*site) {
	return func(s *site) {
		if s.second%gap == 37 {
			s.letters++
		}
		i := slices.IndexFunc(waves, func(wave [2]int64) bool { return s.during(wave[0], wave[1]) })
		if i < 0 {
			prompt(1)(s)
			return
		}
		s.mainErrors = map[string]string{"untaken": fmt.Sprint("error ", i)}
		parking(1, 3)(s)
	}
}

// score is summed over queues. An incident counts as announced by an alarm up to two minutes after its end.
type score struct {
	incidents, falseAlarms, falseEnds int
	delays                            []int64
}

func (total *score) play(s *site, q estateQueue) (falseAlarms int) {
	announced := map[int]bool{}
	for s.second < 40*minute {
		s.run(s.second+1, q.act)
		for _, kind := range s.announced {
			i := slices.IndexFunc(q.incidents, func(in [2]int64) bool { return s.during(in[0], in[1]+2) })
			switch {
			case kind == "over" && i >= 0 && announced[i] && s.during(0, q.incidents[i][1]):
				total.falseEnds++
			case kind != "over" && i < 0:
				falseAlarms++
			case kind != "over" && !announced[i]:
				announced[i] = true
				total.delays = append(total.delays, s.second-q.incidents[i][0]*minute)
			}
		}
		s.announced = nil
	}
	total.incidents += len(q.incidents)
	total.falseAlarms += falseAlarms
	return falseAlarms
}

func TestAnEstateHasEachIncidentAnnouncedAndFewFalseAlarms(t *testing.T) {
	var total score
	for name, q := range estate() {
		before := total
		eachSeed(t, func(s *site) {
			if n := total.play(s, q); n > q.allowed {
				t.Errorf("%s: %d false alarms", name, n)
			}
		})
		t.Logf("%s, 20 seeds: %d of %d announced, %d false alarms", name, len(total.delays)-len(before.delays), total.incidents-before.incidents, total.falseAlarms-before.falseAlarms)
	}
	slices.Sort(total.delays)
	t.Logf("the median delay is %d s", total.delays[len(total.delays)/2])
	if len(total.delays) != total.incidents || total.falseEnds > 0 {
		t.Errorf("%d of %d are announced, with %d false ends", len(total.delays), total.incidents, total.falseEnds)
	}
}
