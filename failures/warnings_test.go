package failures

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

func TestAPreviewWarnsOfTheSameReleaseOnlyIfItIsKnown(t *testing.T) {
	t.Parallel()
	for release, want := range map[string]int{"1.43": 1, UnknownRelease: 0, "": 0} {
		target := Target{Queue: "orders", FailedIn: release, Seen: Observation{Consumers: 1, Release: release}}
		if got := target.warnings("orders", time.Now()); len(got) != want {
			t.Errorf("release %q: got the warnings %q, want %d", release, got, want)
		}
	}
}

func TestWarningsNameTheBrokerWhereItMatters(t *testing.T) {
	t.Parallel()
	now := time.Now()
	p := Plan{Request: Request{Kind: Replay}, Stage: Trying, MadeAt: now.Add(-time.Minute), ChangedAt: now.Add(-time.Minute)}
	p.Targets = []Target{{Broker: "east", Queue: "orders", Seen: Observation{At: now}}, {Broker: "west", Queue: "orders"}}
	want := []string{"no serve has worked on this plan for 1m: check that one has all its brokers, and that the database has room", "nobody consumes orders on east now, unless a worker polls it. If its service is down or paused, the messages will wait there"}
	if got := p.Warnings(&Status{At: now, Served: true}); !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
}

func TestAServerIsInTroubleWhileItsDatabaseHangs(t *testing.T) {
	t.Parallel()
	s := &Server{tasks: &periodicTasks{}}
	if s.lastHeartbeat.Store(new(time.Now())); s.Err() != nil {
		t.Error(s.Err())
	}
	if s.lastHeartbeat.Store(new(time.Now().Add(-time.Minute))); !errors.Is(s.Err(), store.ErrUnreachable) {
		t.Error(s.Err())
	}
}

// The console shows the first two warnings, and writes the first letter of each as a capital.
func TestRoutineWarningsComeLastAndNoneBeginsWithAName(t *testing.T) {
	t.Parallel()
	now, routine := time.Now(), "the broker removes a message at its delivery limit of 20"
	p := Plan{Request: Request{Kind: Replay}, Stage: Ready, MadeAt: now, ChangedAt: now}
	p.Targets = []Target{
		{Queue: "mail", Seen: Observation{At: now, Consumers: 1, Rules: QueueRules{DeliveryLimit: new(int64(20))}}},
		{Queue: "orders", Seen: Observation{At: now, Trouble: "it does not exist"}},
	}
	want := []string{"queue orders cannot take messages now: it does not exist", "queue mail: " + routine}
	if got := p.Warnings(&Status{At: now, Served: true}); !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
}

func TestAPolicyCountsInDays(t *testing.T) {
	t.Parallel()
	if got := (Policy{KeepWaiting: day}).String(); !strings.Contains(got, "for 1 day, others for 14 days") {
		t.Errorf("got %q", got)
	}
}
