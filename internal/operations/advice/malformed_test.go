package advice

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

func TestReleasesComeBeforeTheSenderOfMalformedMessages(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 12, 17, 3, 12, 0, 0, time.UTC)
	neutral := Advice{Do: "Fix the consumer or the sender first"}
	works := &queuestate.Detail{History: []queuestate.Point{{Release: "1.1"}, {Done: 100_000, Failed: 272}}}
	works.Releases = []string{"1.1"}
	works.State = queuestate.Flowing
	for name, c := range map[string]struct {
		began, runs string
		braked      bool
		detail      *queuestate.Detail
		want        Advice
	}{
		"rolled back":                 {began: "1.1", runs: "1.0", want: Advice{Do: "Replay: 1.0 runs now", Replay: true}},
		"the bad release still runs":  {began: "1.1", runs: "1.1", want: Advice{Do: "Roll back 1.1 first, unless the sender has changed", Futile: true}},
		"the brake has stopped it":    {began: "1.1", runs: "1.1", braked: true, want: Advice{Do: "Fix or roll back 1.1: the brake has paused a"}},
		"the release does other work": {began: "1.1", runs: "1.1", detail: works, want: neutral},
		"it began earlier":            {began: "1.0", runs: "1.1", want: neutral},
		"both releases refuse them":   {began: "1.0", runs: "1.0", want: neutral},
		"no release is known":         {began: "1.1", want: neutral},
	} {
		a := &Advisor{Now: now, hasEarlierRelease: always, Queues: []Queue{{Name: "a", Consumers: 1, Braked: c.braked, Releases: strings.Fields(c.runs), ReleasesAt: now}}}
		if c.detail != nil {
			a.detail = func(failures.Source) *queuestate.Detail { return c.detail }
		}
		span := failures.Span{FirstAt: now.Add(-3 * time.Minute), LastAt: now.Add(-time.Minute), FirstRelease: c.began, LastRelease: "1.1"}
		got := a.advise(&failures.Group{
			Count: 272, Reasons: map[string]int64{"malformed": 272}, Queues: map[string]int64{"a": 272}, Spans: map[failures.Source]failures.Span{{Queue: "a"}: span},
		})
		if strings.Contains(got.Do+got.Because, "discard") {
			t.Errorf("%s: it advises a discard: %+v", name, got)
		}
		if got.Because = ""; got != c.want {
			t.Errorf("%s: want %+v, got %+v", name, c.want, got)
		}
	}
}
