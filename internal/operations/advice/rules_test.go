package advice

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
)

func TestAdviceGoesByFacts(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 12, 17, 3, 12, 0, 0, time.UTC)
	const ago, old = 12 * time.Second, 20 * time.Minute
	// in is a queue in which the group has failed, first and last in these releases, and whose consumers run those.
	type in struct {
		first, last string
		runs        []string
		consumers   int64
	}
	same, newer, silent := in{"1.43", "1.43", []string{"1.43"}, 1}, in{"1.43", "1.43", []string{"1.44"}, 1}, in{"1.43", "1.43", nil, -1}
	for _, c := range []struct {
		quiet   time.Duration
		queues  []in
		planned int64
		want    Advice
	}{
		{ago, []in{silent}, 0, Advice{Do: "Fix it first: it failed 12 s ago"}},
		{ago, []in{newer, same}, 0, Advice{Do: "Roll back 1.43 first: a replay would fail", Futile: true}},
		{ago, []in{{"1.43", "1.43", []string{"1.42", "1.43"}, 2}}, 0, Advice{Do: "Roll back 1.43 first: a replay would fail", Futile: true}},
		{ago, []in{{"1.40", "1.43", []string{"1.43"}, 1}}, 0, Advice{Do: "Fix it first: 1.43 still runs", Futile: true}},
		{ago, []in{newer, newer}, 0, Advice{Do: "Replay: 1.44 runs now", Replay: true}},
		{ago, []in{newer, {"7.0", "7.0", []string{"7.1"}, 1}}, 0, Advice{Do: "Replay: 1.44 or 7.1 runs now", Replay: true}},
		{ago, []in{newer, {"1.42", "1.43", []string{"1.42"}, 1}}, 0, Advice{Do: "Try a replay, but it also failed in 1.42"}},
		{ago, []in{newer, silent}, 0, Advice{Do: "Fix it first: it failed 12 s ago"}},
		{ago, []in{{"unknown", "unknown", []string{"1.44"}, 1}}, 0, Advice{Do: "Fix it first: it failed 12 s ago"}},
		{time.Second, []in{newer}, 0, Advice{Do: "Fix it first: it failed 1 s ago"}}, // since the last poll
		{old, []in{same}, 0, Advice{Do: "Try a replay, but 1.43 still runs"}},
		{old, []in{silent}, 0, Advice{Do: "Try a replay: none for 20 min", Replay: true}},
		{ago, []in{newer, {"7.0", "7.0", nil, 0}}, 0, Advice{Do: "Fix or roll back 7.0: the consumer of b has stopped"}},
		{old, []in{{"7.0", "7.0", nil, 0}, newer}, 0, Advice{Do: "Check the consumer of a"}},
		{ago, []in{newer}, 10, Advice{Do: "Plan 7 is paused", Plan: 7}},
		{ago, []in{newer}, 1, Advice{Do: "Replay: 1.44 runs now", Replay: true}},
	} {
		plan := failures.Plan{ID: 7, Stage: failures.Paused, Preview: failures.Preview{Total: c.planned, Groups: map[string]int64{"5f1c": 100}}}
		plan.Kind, plan.Sources = failures.Discard, map[string]bool{"a": true}
		discard, again := plan, plan
		discard.Total, discard.Sources = 100, map[string]bool{"z": true}
		again.Total, again.Request, again.Targets = 100, failures.Request{Kind: failures.Replay, Filter: "state:no_news"}, []failures.Target{{Queue: "a"}}
		elsewhere := failures.Plan{ID: 8, Stage: failures.Ready, Request: failures.Request{Kind: failures.Replay}, Preview: plan.Preview}
		elsewhere.Total, elsewhere.Targets = 100, []failures.Target{{Broker: "other", Queue: "a"}}
		// The group has also failed on another broker, later, in a queue of the same name. A filter has left that out.
		s := &Advisor{Now: now, hasEarlierRelease: always, Plans: []failures.Plan{elsewhere, discard, again, plan}, Queues: []Queue{{Broker: "other", Name: "a"}}}
		g := &failures.Group{ID: "5f1c", LastAt: now, LastRelease: "9", Spans: map[failures.Source]failures.Span{}}
		for i, q := range c.queues {
			name := string(rune('a' + i))
			s.Queues = append(s.Queues, Queue{Name: name, Consumers: q.consumers, Releases: q.runs, ReleasesAt: now.Add(-5 * time.Second)})
			g.Count += 10
			g.Spans[failures.Source{Queue: name}] = failures.Span{FirstAt: now.Add(-time.Hour), LastAt: now.Add(-c.quiet), FirstRelease: q.first, LastRelease: q.last}
		}
		got := s.advise(g)
		if got.Because = ""; got != c.want {
			t.Errorf("want %+v, got %+v", c.want, got)
		}
	}
}

func TestAnOutageIsNotBlamedOnARelease(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 12, 17, 3, 12, 0, 0, time.UTC)
	s := &Advisor{Now: now, Queues: []Queue{{Name: "a", Consumers: 1, Releases: []string{"1.43"}, ReleasesAt: now}}}
	for quiet, want := range map[time.Duration]Advice{
		time.Second:      {Do: "Replay when the outage is over"},
		20 * time.Minute: {Do: "Try a replay: none for 20 min", Replay: true},
	} {
		span := failures.Span{FirstAt: now.Add(-time.Hour), LastAt: now.Add(-quiet), FirstRelease: "1.43", LastRelease: "1.43"}
		got := s.advise(&failures.Group{
			Count: 10, Reasons: map[string]int64{"laps_exhausted": 9, "exhausted": 1}, Spans: map[failures.Source]failures.Span{{Queue: "a"}: span},
		})
		if got.Because = ""; got != want {
			t.Errorf("want %+v, got %+v", want, got)
		}
	}
}

func TestAStrayMessageDoesNotDecideTheAdvice(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 12, 17, 3, 12, 0, 0, time.UTC)
	span := func(release string, age time.Duration) failures.Span {
		return failures.Span{FirstAt: now.Add(-age), LastAt: now.Add(-time.Minute), FirstRelease: release, LastRelease: release}
	}
	for _, c := range []struct {
		runs        string // in orders
		began, mail time.Duration
		want        Advice
	}{
		{"1.43", time.Hour, time.Minute, Advice{Do: "Roll back 1.43 first: a replay would fail", Futile: true}},
		{"1.43", time.Hour, 72 * time.Hour, Advice{Do: "Roll back 1.43 first: a replay would fail", Futile: true}},
		{"1.43", 72 * time.Hour, time.Minute, Advice{Do: "Fix it first: 1.43 still runs", Futile: true}},
		{"", time.Hour, time.Minute, Advice{Do: "Fix it first: it failed 1 min ago"}},
		{"1.44", time.Hour, time.Minute, Advice{Do: "Replay only those of orders: 1.44 runs now"}},
	} {
		g := &failures.Group{
			Count: 101, Queues: map[string]int64{"orders": 100, "mail": 1},
			Spans: map[failures.Source]failures.Span{{Queue: "orders"}: span("1.43", c.began), {Queue: "mail"}: span("7.2", c.mail)},
		}
		orders := Queue{Name: "orders", Consumers: 1, Releases: strings.Fields(c.runs), ReleasesAt: now}
		mail := Queue{Name: "mail", Consumers: 1, Releases: []string{"7.2"}, ReleasesAt: now}
		for _, queues := range [][]Queue{{orders, mail}, {mail, orders}} {
			got := (&Advisor{Now: now, hasEarlierRelease: always, Queues: queues}).advise(g)
			if got.Because = ""; got != c.want {
				t.Errorf("want %+v, got %+v", c.want, got)
			}
		}
	}
}

// The store only learns of a copy's release when the copy is parked, and a backoff schedule may take an hour.
func TestAReplayThatHasJustFailedIsNotRecommended(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 12, 17, 3, 12, 0, 0, time.UTC)
	span := failures.Span{FirstAt: now.Add(-time.Hour), LastAt: now.Add(-time.Minute), FirstRelease: "1.43", LastRelease: "1.43"}
	in := func(queue string) failures.Group {
		return failures.Group{ID: "5f1c", Count: 1, Spans: map[failures.Source]failures.Span{{Queue: queue}: span}}
	}
	for name, want := range map[string]Advice{
		"a": {Do: "Check the fix: a replay has failed again"},
		"b": {Do: "Replay: 1.44 runs now", Replay: true},
	} {
		s := &Advisor{Now: now, retrying: []failures.Group{in(name)}, Queues: []Queue{{Name: "a", Consumers: 1, Releases: []string{"1.44"}, ReleasesAt: now}}}
		got := s.advise(new(in("a")))
		if got.Because = ""; got != want {
			t.Errorf("want %+v, got %+v", want, got)
		}
	}
}

func TestNoAdviceSuggestsAReplayWhileOneIsFailing(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 12, 17, 3, 12, 0, 0, time.UTC)
	const check = "Check the fix: a replay has failed again"
	for _, c := range []struct {
		quiet         time.Duration
		orders, mail  string // the releases that run
		before, after string // a copy has failed again
	}{
		{time.Minute, "1.44", "1.43", "Replay only those of orders: 1.44 runs now", check},
		{time.Minute, "1.42", "1.42", "Try a replay, but it also failed in 1.42", check},
		{time.Hour, "1.43", "1.43", "Try a replay, but 1.43 still runs", check},
		{time.Minute, "1.43", "1.43", "Fix it first: 1.43 still runs", "Fix it first: 1.43 still runs"},
	} {
		span := failures.Span{FirstAt: now.Add(-2 * time.Hour), LastAt: now.Add(-c.quiet), FirstRelease: "1.42", LastRelease: "1.43"}
		g := failures.Group{
			Count: 40, Queues: map[string]int64{"orders": 30, "mail": 10}, Spans: map[failures.Source]failures.Span{{Queue: "orders"}: span, {Queue: "mail"}: span},
		}
		s := &Advisor{Now: now, Queues: []Queue{
			{Name: "orders", Consumers: 1, Releases: []string{c.orders}, ReleasesAt: now}, {Name: "mail", Consumers: 1, Releases: []string{c.mail}, ReleasesAt: now},
		}}
		before := s.advise(&g).Do
		s.retrying = []failures.Group{{Count: 1, Spans: map[failures.Source]failures.Span{{Queue: "orders"}: span}}}
		if after := s.advise(&g).Do; before != c.before || after != c.after {
			t.Errorf("want %q and then %q, got %q and %q", c.before, c.after, before, after)
		}
	}
}

// A trial takes the oldest message, which may be in a queue with few of them.
func TestAReleaseThatHasFailedInAnotherQueueIsNoFix(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 12, 17, 3, 12, 0, 0, time.UTC)
	span := func(last string) failures.Span {
		return failures.Span{FirstAt: now.Add(-time.Hour), LastAt: now.Add(-time.Minute), FirstRelease: "1.43", LastRelease: last}
	}
	g := &failures.Group{
		Count: 70, Queues: map[string]int64{"orders": 60, "mail": 10},
		Spans: map[failures.Source]failures.Span{{Queue: "orders"}: span("1.43"), {Queue: "mail"}: span("1.44")},
	}
	for mail, want := range map[string]string{"1.44": "Fix it first: it failed 1 min ago", "1.45": "Try a replay, but it also failed in 1.44"} {
		s := &Advisor{Now: now, Queues: []Queue{
			{Name: "orders", Consumers: 1, Releases: []string{"1.44"}, ReleasesAt: now}, {Name: "mail", Consumers: 1, Releases: []string{mail}, ReleasesAt: now},
		}}
		if got := s.advise(g); got.Do != want || got.Replay {
			t.Errorf("want %q, got %+v", want, got)
		}
	}
}

func always(failures.Source, string) bool { return true }

func TestARollbackNeedsAnEarlierRelease(t *testing.T) {
	now := time.Now()
	g := &failures.Group{Count: 1, Spans: map[failures.Source]failures.Span{{Queue: "a"}: {FirstAt: now, LastAt: now, FirstRelease: "1.0", LastRelease: "1.0"}}}
	for consumers, want := range []string{"Fix it: the consumer of a has stopped", "Fix it first: 1.0 still runs"} {
		a := &Advisor{Now: now, Queues: []Queue{{Name: "a", Consumers: int64(consumers), Releases: []string{"1.0"}}}}
		if got := a.advise(g).Do; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAQuietSampleIsNoReasonToReplay(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 12, 17, 3, 12, 0, 0, time.UTC)
	for _, c := range []struct {
		reason string
		held   int64
		want   string
	}{
		{"exhausted", 900, "Check the held messages of a first"},
		{"exhausted", 0, "Try a replay: none for 20 min"},
		{"verdict", 900, "Try a replay: none for 20 min"},
	} {
		advisor := &Advisor{Now: now, Queues: []Queue{{Name: "a", Consumers: 2, Held: c.held}}}
		g := &failures.Group{
			Count: 2, Queues: map[string]int64{"a": 2}, Reasons: map[string]int64{c.reason: 2},
			Spans: map[failures.Source]failures.Span{{Queue: "a"}: {LastAt: now.Add(-20 * time.Minute)}},
		}
		if got := advisor.advise(g); got.Do != c.want {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}
