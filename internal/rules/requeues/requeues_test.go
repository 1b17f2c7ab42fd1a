package requeues

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
)

// history has a letter for every five seconds.
func history(steps string) []management.Sample {
	changes := map[rune]management.Sample{
		'r': {Delivered: 1, Redelivered: 1},
		'R': {Delivered: 9000, Redelivered: 8000, Acked: 1000},
		'b': {Delivered: 21, Redelivered: 1, Acked: 20},
		'a': {Delivered: 20, Acked: 20},
		'l': {Redelivered: 1},
	}
	all := []management.Sample{{At: time.Unix(0, 0), Messages: 6}}
	for _, step := range steps {
		s := all[len(all)-1]
		s.At = s.At.Add(5 * time.Second)
		s.Delivered += changes[step].Delivered
		s.Redelivered += changes[step].Redelivered
		s.Acked += changes[step].Acked
		s.Messages = 6
		if step == '0' {
			s.Messages = 0
		}
		all = append(all, s)
	}
	return all
}

func TestJudge(t *testing.T) {
	for _, c := range []struct {
		name, steps    string
		repeated, sure bool
	}{
		{"a crash every half minute", "aar.....r.....r...", true, true},
		{"a crash loop whose service was stopped", "r.r.r..............", true, true},
		{"a hot loop beside healthy traffic", "aaRR", true, true},
		{"a slow loop beside healthy traffic", "abababa", true, false},
		{"one restart", "aar.", false, false},
		{"a deploy that is over", "bbbaaaa", false, false},
		{"a loop that has ended", "RRRaaa", false, false},
		{"failures between which the queue is empty", "b0b0b0b", false, false},
		{"a person who looks", "l.l.l", false, false},
		{"no history", "", false, false},
	} {
		if got := Judge(history(c.steps), DelayedRetry{}); got.Repeated != c.repeated || got.Sure != c.sure {
			t.Errorf("%s: %+v", c.name, got)
		}
	}
}
